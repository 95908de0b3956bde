import type { Instant } from "../../base/units.js";
import type { LbConfig } from "../config/config.js";
import type { MembershipView } from "../model/state.js";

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
  #stableSince = 0;
  #joined = false;
  /** Status and name of each member in the last view, as one text. */
  #seen = "";
  /** Time at which the warm-up ended, or undefined while it lasts. */
  endedAt: Instant | undefined;

  constructor(config: WarmUpConfig) {
    this.#config = config;
  }

  /**
   * Time at which the warm-up ends if membership stays stable. Undefined before joining and after
   * the warm-up has ended.
   */
  get deadline(): Instant | undefined {
    if (this.endedAt !== undefined || !this.#joined || this.#start === undefined) return undefined;
    const { settleLimit, settleTime } = this.#config;
    return Math.min(this.#stableSince + settleTime, this.#start + settleLimit);
  }

  update(now: Instant, view: Pick<MembershipView, "joined" | "members">): void {
    if (this.endedAt !== undefined) return;
    this.#start ??= now;
    const seen = JSON.stringify(view.members.map(({ name, status }) => `${status} ${name}`).sort());
    if (seen !== this.#seen || view.joined !== this.#joined) this.#stableSince = now;
    this.#seen = seen;
    this.#joined = view.joined;
    const { deadline } = this;
    if (deadline !== undefined && now >= deadline) this.endedAt = now;
  }
}
