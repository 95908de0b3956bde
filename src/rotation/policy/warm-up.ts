import type { Instant } from "../../base/units.ts";
import type { LbConfig } from "../config/config.ts";
import type { MembershipView } from "../model/membership-view.ts";

/**
 * The warm-up timing from {@link LbConfig}. Both values are 0 for a one-shot run that must not
 * wait.
 */
export type WarmUpConfig = Pick<LbConfig, "settleTime" | "settleLimit">;

/**
 * Delays all changes after startup until the agent has joined and membership is stable, because a
 * new process starts with no members.
 */
export class WarmUpGate {
  readonly #config: WarmUpConfig;
  #start: Instant | undefined;
  /** The join status, and the status and name of each member, in the last view. */
  #seen = "";
  /**
   * Time at which the warm-up ends if membership stays stable. Undefined before joining and after
   * the warm-up has ended.
   */
  deadline: Instant | undefined;
  /** Time at which the warm-up ended, or undefined while it lasts. */
  endedAt: Instant | undefined;

  constructor(config: WarmUpConfig) {
    this.#config = config;
  }

  update(now: Instant, { joined, members }: Pick<MembershipView, "joined" | "members">): void {
    if (this.endedAt !== undefined) return;
    this.#start ??= now;
    const { settleLimit, settleTime } = this.#config;
    const seen = [joined, ...members.map(({ name, status }) => `${status} ${name}`).sort()].join();
    if (seen !== this.#seen)
      this.deadline = joined ? Math.min(now + settleTime, this.#start + settleLimit) : undefined;
    this.#seen = seen;
    if (this.deadline === undefined || now < this.deadline) return;
    this.endedAt = now;
    this.deadline = undefined;
  }
}
