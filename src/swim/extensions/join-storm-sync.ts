import { type Instant, type Millis, seconds } from "../../base/units.ts";
import type { SwimBaseContext } from "../base-context.ts";
import { getPacketBudgetBytes } from "../transport/packet-budget.ts";

/**
 * Number of joins between two push/pulls that must be exceeded for them to count as a join storm.
 */
const joinThreshold = 2;

/**
 * A burst of joins counts as a join storm only if the number of joins also exceeds this fraction of
 * the active members.
 */
const joinThresholdRatio = 1 / 8;

/** Delay before the first extra push/pull. It doubles for each further one. */
const initialDelay: Millis = seconds(1);

/** Maximum number of extra push/pulls per storm. After that, periodic anti-entropy takes over. */
const maxSyncAttempts = 5;

/**
 * What is known about the member list.
 *
 * - `incomplete`: a member has joined, or a push/pull has found differences.
 * - `unconfirmed`: a push/pull has found none, but during a backlog of updates, so both nodes
 *   may have been equally behind.
 * - `complete`: no further push/pull is needed.
 */
type ListState = "incomplete" | "unconfirmed" | "complete";

/**
 * Runs extra push/pulls after many members join at once. This is an extension of SWIM.
 *
 * Problem. Gossip can miss some joins in a burst. Serf relies on the periodic push/pull to repair
 * that, which takes 30 s, or minutes in a large cluster.
 *
 * Mechanism. We start a push/pull after about a second and repeat with exponential backoff until
 * one finds no differences after our backlog of updates is gone. A cluster with few joins runs no
 * extra push/pulls.
 *
 * How it can go wrong. The extra push/pulls add TCP traffic while the cluster is already busy, so
 * they are limited to {@link maxSyncAttempts} per storm. Two nodes that missed the same join find
 * no differences and stop early; periodic anti-entropy then repairs the gap.
 *
 * `GossipExtensions.joinStormSync` disables the extension.
 */
export class JoinStormSync {
  readonly #ctx: SwimBaseContext;
  readonly #pushPull: (now: Instant) => void;
  /** Number of members that joined since the last push/pull. */
  #joinCount = 0;
  #isActive = false;
  #listState: ListState = "complete";

  /** `pushPull` starts a push/pull with a random member. */
  constructor(ctx: SwimBaseContext, pushPull: (now: Instant) => void) {
    this.#ctx = ctx;
    this.#pushPull = pushPull;
  }

  /**
   * Called when a previously unknown member joins. Rejoins are not counted, because the members
   * that saw the failure gossip them.
   */
  recordJoin(now: Instant): void {
    const threshold = Math.max(joinThreshold, joinThresholdRatio * this.#ctx.members.activeCount);
    this.#joinCount += 1;
    this.#listState = "incomplete";
    if (this.#isActive || this.#joinCount <= threshold) return;
    this.#isActive = true;
    this.#scheduleSync(now, 0);
  }

  /**
   * Called after each push/pull, whichever side initiated it. `stateDiffered` is true if either
   * side was missing something.
   */
  recordPushPull(stateDiffered: boolean, isJoin: boolean): void {
    this.#joinCount = 0;
    // A joining node knows no members, so a difference does not mean that gossip missed any.
    if (isJoin) this.#listState = "complete";
    else if (stateDiffered) this.#listState = "incomplete";
    else this.#listState = this.#hasBacklog ? "unconfirmed" : "complete";
  }

  /** Gossip misses members mostly during a backlog, when each target gets only some of the updates. */
  get #hasBacklog(): boolean {
    const { config, queue } = this.#ctx;
    return queue.bytes > getPacketBudgetBytes(config);
  }

  /** Schedules the next push/pull. `attempts` is the number that were due earlier in this storm. */
  #scheduleSync(now: Instant, attempts: number): void {
    const { random, sendTimers } = this.#ctx.host;
    // Add jitter, so that a node can skip its own push/pull if a peer starts one with it first.
    const delay = initialDelay * 2 ** attempts * (0.5 + random.next());
    sendTimers.at(now + delay, (time) => {
      this.#isActive = this.#listState !== "complete" && attempts < maxSyncAttempts;
      if (!this.#isActive) return;
      if (this.#listState === "incomplete" || !this.#hasBacklog) this.#pushPull(time);
      this.#scheduleSync(time, attempts + 1);
    });
  }
}
