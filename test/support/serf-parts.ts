import { noMeter } from "../../src/base/meter.js";
import { SeededRandom } from "../../src/base/random.js";
import { TimerQueue } from "../../src/base/timers.js";
import type { Assembly } from "../../src/serf/assembly.js";
import { type SerfConfig, serfDefaults } from "../../src/serf/config.js";
import { SerfCounters } from "../../src/serf/counters.js";
import { LamportClock } from "../../src/serf/lamport.js";
import { MemberEvents } from "../../src/serf/member-events.js";
import { profiles } from "../../src/swim/config.js";
import { peerAddress } from "./lone-serf.js";
import { RecordedLog } from "./recorded-log.js";

/** Of each part as much as a test needs. */
type Given = {
  readonly [Part in keyof Assembly]?: Assembly[Part] extends (...given: never[]) => unknown
    ? Assembly[Part]
    : Partial<Assembly[Part]>;
};

/**
 * What surrounds one part of a Serf machine called `self`, for a test of that part alone. Changes of members
 * are told at once; of other parts only those are there that a test gives.
 */
export function serfParts(given: Given = {}): Assembly {
  const config: SerfConfig = {
    ...serfDefaults,
    name: "self",
    tags: new Map(),
    advertise: peerAddress(1),
    bindPort: 7_946,
    timing: profiles.lan,
    keyring: undefined,
    coalescePeriod: 0,
    quiescentPeriod: 0,
    ...given.config,
  };
  const parts = {
    timers: new TimerQueue(),
    log: new RecordedLog(),
    random: new SeededRandom(1),
    counters: new SerfCounters(),
    meter: noMeter,
    clocks: { member: new LamportClock(), event: new LamportClock(), query: new LamportClock() },
    now: () => 0,
    staying: () => true,
    noteChange() {},
    emit() {},
    coordinates: { forget() {} },
    reclaim: { meetOther() {} },
    ...given,
    config,
  } as unknown as { -readonly [Part in keyof Assembly]: Assembly[Part] };
  parts.memberEvents ??= new MemberEvents(parts);
  return parts;
}
