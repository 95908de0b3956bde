import type { Delegate, Host } from "../swim/host.js";
import { Swim } from "../swim/swim.js";
import { createSerfBaseContext, type SerfBaseContext, type SerfHost } from "./base-context.js";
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
 * The state and components that the protocol code of one Serf node shares.
 *
 * Every component receives this same object, typed as the subset that it may use. A constructor
 * must not read other components from it, because they may not have been created yet.
 */
export interface SerfContext extends SerfBaseContext {
  /** Coalesces membership changes into member events. */
  readonly memberEvents: MemberEvents;
  /** The member table with Serf's statuses, derived from SWIM's states and from intents. */
  readonly membership: Membership;
  /** The broadcast queues for intents, user events and queries. */
  readonly broadcasts: Broadcasts;
  /** Sends, deduplicates and delivers user events. */
  readonly userEvents: UserEvents;
  /** The queries that this node has started, and their responses. */
  readonly queries: Queries;
  /** The queries that this node has received. */
  readonly inbox: QueryInbox;
}

/**
 * Creates the context of one node and restores its Lamport clocks from the snapshot.
 *
 * `createDelegate` is passed in because swim-delegate.ts depends on this file.
 */
export function createSerfContext(
  config: SerfConfig,
  host: SerfHost,
  createDelegate: (ctx: SerfContext) => Delegate,
): SerfContext {
  // Do not copy the object with a spread. V8 would give each node's object its own hidden class,
  // which slows the simulator by about 20%.
  const ctx = createSerfBaseContext(config, host) as {
    -readonly [Key in keyof SerfContext]: SerfContext[Key];
  };
  const { clocks } = ctx;
  const { delegateVersion, snapshot, stores } = config;
  ctx.memberEvents = new MemberEvents(ctx);
  ctx.membership = new Membership(ctx);
  ctx.broadcasts = new Broadcasts(ctx);
  ctx.userEvents = new UserEvents(ctx);
  ctx.queries = new Queries(ctx);
  ctx.inbox = new QueryInbox(ctx);
  const swimConfig = { versions: versionsOf(delegateVersion), store: stores?.swim, ...config };
  ctx.swim = new Swim(swimConfig, swimHostOf(ctx, host), createDelegate(ctx));
  if (snapshot !== undefined) {
    clocks.member.witness(snapshot.clock);
    clocks.event.witness(snapshot.eventClock);
    clocks.query.witness(snapshot.queryClock);
    ctx.userEvents.recent.ignoreBefore(successor(snapshot.eventClock));
    ctx.inbox.recent.ignoreBefore(successor(snapshot.queryClock));
  }
  if (stores !== undefined) clocks.member.witness(stores.time);
  return ctx;
}

function swimHostOf({ meter, own, random, timers }: SerfBaseContext, host: SerfHost): Host {
  return {
    timers,
    sendTimers: host.sendTimers?.(timers) ?? timers,
    random,
    log: host.logs.swim,
    emit: (output) => own.outbox.push(output),
    nonce: () => host.nonce(),
    onSuspicionChange: () => host.noteChange?.(),
    meter,
    observe: host.observe,
  };
}
