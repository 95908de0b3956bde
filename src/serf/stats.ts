import type { SwimHoldings } from "../swim/swim.js";
import type { Assembly } from "./assembly.js";

/** Numbers about a member, for `info`. */
export interface SerfStats {
  readonly members: number;
  readonly failed: number;
  readonly left: number;
  readonly healthScore: number;
  readonly memberTime: number;
  readonly eventTime: number;
  readonly queryTime: number;
  readonly intentQueue: number;
  readonly eventQueue: number;
  readonly queryQueue: number;
  readonly encrypted: boolean;
  readonly coordinateResets: number;
}

export function statsOf(parts: Assembly): SerfStats {
  const { broadcasts, clocks, config, coordinates, membership, swim } = parts;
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
export interface Holdings extends SwimHoldings {
  readonly timers: number;
  /** Members of which a coordinate is known, ourselves included. */
  readonly coordinates: number;
  /** Intents of members that were not met yet. */
  readonly intents: number;
  /** What the remembered user events weigh, in bytes. */
  readonly eventBytes: number;
  readonly queriesRemembered: number;
  /** Our own, of which answers are collected. */
  readonly queriesRunning: number;
  /** Those of others that may still be answered. */
  readonly queriesOpen: number;
  /** Names of which handlers were told, or will be. */
  readonly namesTold: number;
}

export function holdingsOf(parts: Assembly): Holdings {
  const { coordinates, inbox, memberEvents, membership, queries, swim, timers, userEvents } = parts;
  const { inquiries, openStreams, pendingAcks, questions } = swim.holdings();
  // Named one by one: the simulator looks after every step, and copying them with `...` takes longer.
  return {
    pendingAcks,
    openStreams,
    questions,
    inquiries,
    timers: timers.length,
    coordinates: coordinates.size,
    intents: membership.bufferedIntents,
    eventBytes: userEvents.rememberedBytes,
    queriesRemembered: inbox.remembered,
    queriesRunning: queries.running,
    queriesOpen: inbox.open,
    namesTold: memberEvents.size,
  };
}
