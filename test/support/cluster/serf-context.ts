import { SeededRandom } from "../../../src/base/random.ts";
import type { Instant } from "../../../src/base/units.ts";
import { createSerfBaseContext } from "../../../src/serf/base-context.ts";
import { type SerfConfig, serfDefaults } from "../../../src/serf/config.ts";
import type { SerfContext } from "../../../src/serf/context.ts";
import { MemberEventCoalescer } from "../../../src/serf/member-event-coalescer.ts";
import { UserEventManager } from "../../../src/serf/user-events.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import { emptyBytes } from "../../../src/wire/bytes.ts";
import { RecordedLog } from "../recorded-log.ts";
import { peerAddress } from "./serf-harness.ts";

/** Partial stubs for the components of the context. */
type ContextOverrides = {
  readonly [Part in keyof SerfContext]?: SerfContext[Part] extends (...args: never[]) => unknown
    ? SerfContext[Part]
    : Partial<SerfContext[Part]>;
};

/**
 * Builds a context for unit-testing one Serf component on a node named `self`. Member events are
 * not coalesced. Other components, except for user events, exist only if `overrides` provides them.
 */
export function createTestSerfContext(overrides: ContextOverrides = {}): SerfContext {
  const config: SerfConfig = {
    ...serfDefaults,
    name: "self",
    tags: new Map(),
    advertise: peerAddress(1),
    bindPort: 7_946,
    timing: timingProfiles.lan,
    keyring: undefined,
    coalescePeriod: 0,
    quiescentPeriod: 0,
    ...overrides.config,
  };
  const log = new RecordedLog();
  const host = {
    random: new SeededRandom(1),
    logs: { serf: log, swim: log },
    nonce: () => emptyBytes,
  };
  const ctx = {
    ...createSerfBaseContext(config, host),
    ...overrides,
    config,
  } as unknown as { -readonly [Part in keyof SerfContext]: SerfContext[Part] };
  ctx.memberEvents ??= new MemberEventCoalescer(ctx);
  ctx.userEvents ??= new UserEventManager(ctx);
  return ctx;
}

/** Fires every timer that is due by `end`, each at its own deadline. */
export function runTimers({ localState, timers }: SerfContext, end: Instant): void {
  for (let due = timers.deadline(); due !== undefined && due <= end; due = timers.deadline()) {
    localState.now = Math.max(localState.now, due);
    timers.runDue(localState.now);
  }
  localState.now = end;
}
