import type { Delegate, Host } from "../swim/host.js";
import { Swim } from "../swim/swim.js";
import { createSerfGround, type SerfGround, type SerfHost } from "./base-context.js";
import { Broadcasts } from "./broadcasts.js";
import type { SerfConfig } from "./config.js";
import { successor } from "./lamport.js";
import { MemberEvents } from "./member-events.js";
import { Membership } from "./membership.js";
import { versionsOf } from "./membership-record.js";
import { Queries } from "./queries.js";
import { QueryInbox } from "./query-inbox.js";
import { UserEvents } from "./user-events.js";

/**
 * The parts of one Serf machine that others call. Each is given this object, and its own type says which of them
 * it may use. It takes them when it handles an input: while it is made, the parts after it are not there.
 */
export interface SerfParts extends SerfGround {
  readonly memberEvents: MemberEvents;
  readonly membership: Membership;
  readonly broadcasts: Broadcasts;
  readonly userEvents: UserEvents;
  readonly queries: Queries;
  readonly inbox: QueryInbox;
}

export function assemble(
  config: SerfConfig,
  host: SerfHost,
  delegateOf: (parts: SerfParts) => Delegate,
): SerfParts {
  // No copy by spread: V8 would give each member's object a shape of its own, which slows the simulator by a fifth.
  const parts = createSerfGround(config, host) as {
    -readonly [Part in keyof SerfParts]: SerfParts[Part];
  };
  const { clocks } = parts;
  const { delegateVersion, snapshot, stores } = config;
  parts.memberEvents = new MemberEvents(parts);
  parts.membership = new Membership(parts);
  parts.broadcasts = new Broadcasts(parts);
  parts.userEvents = new UserEvents(parts);
  parts.queries = new Queries(parts);
  parts.inbox = new QueryInbox(parts);
  const swimConfig = { versions: versionsOf(delegateVersion), store: stores?.swim, ...config };
  parts.swim = new Swim(swimConfig, swimHostOf(parts, host), delegateOf(parts));
  if (snapshot !== undefined) {
    clocks.member.witness(snapshot.clock);
    clocks.event.witness(snapshot.eventClock);
    clocks.query.witness(snapshot.queryClock);
    parts.userEvents.recent.ignoreBefore(successor(snapshot.eventClock));
    parts.inbox.recent.ignoreBefore(successor(snapshot.queryClock));
  }
  if (stores !== undefined) clocks.member.witness(stores.time);
  return parts;
}

function swimHostOf({ meter, own, random, timers }: SerfGround, host: SerfHost): Host {
  return {
    timers,
    sendTimers: host.sendTimers?.(timers) ?? timers,
    random,
    log: host.logs.swim,
    emit: (output) => own.outbox.push(output),
    nonce: () => host.nonce(),
    noteSuspicion: () => host.noteChange?.(),
    meter,
    observe: host.observe,
  };
}
