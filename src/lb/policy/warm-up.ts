import type { Instant } from "../../base/units.js";
import type { LbConfig } from "../config/config.js";
import type { MembershipView } from "../model/membership-view.js";

/**
 * The warm-up timing from {@link LbConfig}. Both values are 0 for a one-shot run that must not
 * wait.
 */
export type WarmUpConfig = Pick<LbConfig, "settleTime" | "settleLimit">;

/**
 * Delays all changes after startup until the agent has joined and membership is stable, because a
 * new process starts with no members. `settleLimit` bounds the wait once the agent has joined.
 */
export class WarmUpGate {
  readonly #config: WarmUpConfig;
  #start: Instant | undefined;
  /** The join status, and the status and name of each member, in the last view. */
  #seen = "";
  /** Time at which membership counts as stable if it does not change. Undefined before joining. */
  #stableAt: Instant | undefined;
  /**
   * Time at which the warm-up ends without new input. Undefined before joining and after the warm-up
   * has ended.
   */
  deadline: Instant | undefined;
  /** Time at which the warm-up ended, or undefined while it lasts. */
  endedAt: Instant | undefined;

  constructor(config: WarmUpConfig) {
    this.#config = config;
  }

  /** While `isAwaitingChecks`, stable membership does not end the warm-up. */
  update(
    now: Instant,
    { joined, members }: Pick<MembershipView, "joined" | "members">,
    isAwaitingChecks = false,
  ): void {
    if (this.endedAt !== undefined) return;
    this.#start ??= now;
    const { settleLimit, settleTime } = this.#config;
    const seen = [joined, ...members.map(({ name, status }) => `${status} ${name}`).sort()].join();
    if (seen !== this.#seen) this.#stableAt = joined ? now + settleTime : undefined;
    this.#seen = seen;
    this.deadline = undefined;
    if (this.#stableAt === undefined) return;
    const limit = this.#start + settleLimit;
    const isHeld = isAwaitingChecks && now >= this.#stableAt;
    const end = isHeld ? limit : Math.min(this.#stableAt, limit);
    if (now < end) this.deadline = end;
    else this.endedAt = now;
  }
}
