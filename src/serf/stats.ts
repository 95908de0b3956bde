import type { SerfContext } from "./context.ts";

/** The node statistics that the `info` command reports. */
export type SerfStats = Readonly<ReturnType<typeof collectSerfStats>>;

export function collectSerfStats(ctx: SerfContext) {
  const { broadcasts, clocks, config, coordinates, membership, swim } = ctx;
  return {
    members: membership.size,
    failed: membership.failed.size,
    left: membership.left.size,
    healthScore: swim.healthScore,
    memberTime: clocks.member.time,
    eventTime: clocks.event.time,
    queryTime: clocks.query.time,
    intentQueue: broadcasts.depth("intent"),
    eventQueue: broadcasts.depth("event"),
    queryQueue: broadcasts.depth("query"),
    encrypted: config.keyring?.isEnforced === true,
    coordinateResets: coordinates.counters.resets,
  };
}

/**
 * The current size of each of the node's data structures. Each one's limit is documented at its
 * declaration.
 */
export type SerfResourceCounts = Readonly<ReturnType<typeof countSerfResources>>;

export function countSerfResources(ctx: SerfContext) {
  const { coordinates, inbox, memberEvents, membership, queries, swim, timers, userEvents } = ctx;
  const { inquiries, openStreams, pendingAcks, questions } = swim.resourceCounts();
  // List the fields explicitly. The simulator calls this after every step, and object spread is
  // slower.
  return {
    pendingAcks,
    openStreams,
    questions,
    inquiries,
    timers: timers.length,
    /** Number of cached coordinates, including the local one. */
    coordinates: coordinates.size,
    /** Number of buffered intents for unknown members. */
    intents: membership.intents.size,
    /** Size of the buffered user events, in bytes. */
    eventBytes: userEvents.recent.weight,
    queriesRemembered: inbox.recent.weight,
    /** Number of outgoing queries that are collecting responses. */
    queriesRunning: queries.running,
    /** Number of incoming queries that are awaiting a response. */
    queriesOpen: inbox.pendingCount,
    /** Number of emitted and pending entries in the member event coalescer. */
    namesTold: memberEvents.size,
  };
}
