import type { SerfContext } from "./context.js";

/** Numbers about a member, for `info`. */
export type SerfStats = Readonly<ReturnType<typeof statsOf>>;

export function statsOf(ctx: SerfContext) {
  const { broadcasts, clocks, config, coordinates, membership, swim } = ctx;
  return {
    members: membership.size,
    failed: membership.failed.size,
    left: membership.left.size,
    healthScore: swim.health,
    memberTime: clocks.member.time,
    eventTime: clocks.event.time,
    queryTime: clocks.query.time,
    intentQueue: broadcasts.depth("intent"),
    eventQueue: broadcasts.depth("event"),
    queryQueue: broadcasts.depth("query"),
    encrypted: config.keyring !== undefined,
    coordinateResets: coordinates.counters.resets,
  };
}

/** What a member holds at a moment, piece by piece; each has a bound where it is declared. */
export type Holdings = Readonly<ReturnType<typeof holdingsOf>>;

export function holdingsOf(ctx: SerfContext) {
  const { coordinates, inbox, memberEvents, membership, queries, swim, timers, userEvents } = ctx;
  const { inquiries, openStreams, pendingAcks, questions } = swim.holdings();
  // Named one by one: the simulator looks after every step, and copying them with `...` takes longer.
  return {
    pendingAcks,
    openStreams,
    questions,
    inquiries,
    timers: timers.length,
    /** Members of which a coordinate is known, ourselves included. */
    coordinates: coordinates.size,
    /** Intents of members that were not met yet. */
    intents: membership.intents.size,
    /** What the remembered user events weigh, in bytes. */
    eventBytes: userEvents.recent.weight,
    queriesRemembered: inbox.recent.weight,
    /** Our own, of which answers are collected. */
    queriesRunning: queries.running,
    /** Those of others that may still be answered. */
    queriesOpen: inbox.open,
    /** Names of which handlers were told, or will be. */
    namesTold: memberEvents.size,
  };
}
