import { type Instant, seconds } from "../../base/units.js";
import type { Serf } from "../../serf/serf.js";
import type { Settings } from "../config/settings.js";

/** Membership is considered stable after this long without a change (ten gossip rounds). */
const calm = seconds(2);

/**
 * Tracks whether the member list can be trusted to be complete.
 *
 * The list is incomplete while the agent has seeds, or members from a snapshot, and has not reached
 * any of them. A balancer that acted on such a list would remove all other members.
 */
export class Arrival {
  readonly #serf: Pick<Serf, "countByState" | "local" | "members">;
  readonly #now: () => Instant;
  #changedAt: Instant;
  #awaitsOthers: boolean;
  #isMember = false;

  /** `snapshotMembers` are the member names recovered from the snapshot. */
  constructor(
    serf: Pick<Serf, "countByState" | "local" | "members">,
    settings: Pick<Settings, "discover" | "nodeName" | "retryJoin" | "startJoin">,
    remembered: Iterable<string>,
    now: () => Instant,
  ) {
    const { discover, nodeName, retryJoin, startJoin } = settings;
    this.#serf = serf;
    this.#now = now;
    this.#changedAt = now();
    this.#awaitsOthers =
      startJoin.length + retryJoin.length > 0 ||
      discover !== "" ||
      [...remembered].some((name) => name !== nodeName);
  }

  /**
   * Called once the local node has started. Until then, the member list does not even contain the
   * local member.
   */
  begin(): void {
    this.#isMember = true;
  }

  changed(): void {
    this.#changedAt = this.#now();
  }

  /**
   * Records that a seed responded, even if that seed is the local agent. Returns true if the agent
   * was still waiting for one.
   */
  noteContact(): boolean {
    const isNews = this.#awaitsOthers;
    this.#awaitsOthers = false;
    return isNews;
  }

  get isComplete(): boolean {
    if (!this.#isMember) return false;
    this.#awaitsOthers &&= !this.#hasCompany();
    return !this.#awaitsOthers;
  }

  /**
   * Whether membership is stable: the agent has joined, nothing has changed recently, and no member
   * is suspect.
   */
  get isSettled(): boolean {
    const isCalm = this.#now() - this.#changedAt >= calm;
    return isCalm && this.isComplete && this.#serf.countByState().suspect === 0;
  }

  #hasCompany(): boolean {
    const self = this.#serf.local.name;
    return this.#serf.members().some(({ name, status }) => status === "alive" && name !== self);
  }
}
