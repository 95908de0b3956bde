import { type Instant, seconds } from "../../base/units.ts";
import type { Serf } from "../../serf/serf.ts";
import type { Settings } from "../config/settings.ts";

/** Membership is considered stable after this long without a change (ten gossip rounds). */
const quietPeriod = seconds(2);

/**
 * Tracks whether the member list can be trusted to be complete.
 *
 * The list is incomplete while the agent has seeds, or members from a snapshot, and has not reached
 * any of them. A balancer that acted on such a list would remove all other members.
 */
export class InitialJoinTracker {
  readonly #serf: Pick<Serf, "countByState" | "local" | "members">;
  readonly #now: () => Instant;
  #changedAt: Instant;
  #isAwaitingPeers: boolean;
  #isStarted = false;

  /** Creates the tracker. `snapshotMembers` holds the member names recovered from the snapshot. */
  constructor(
    serf: Pick<Serf, "countByState" | "local" | "members">,
    settings: Pick<Settings, "discover" | "nodeName" | "retryJoin" | "startJoin">,
    snapshotMembers: Iterable<string>,
    now: () => Instant,
  ) {
    const { discover, nodeName, retryJoin, startJoin } = settings;
    this.#serf = serf;
    this.#now = now;
    this.#changedAt = now();
    this.#isAwaitingPeers =
      startJoin.length + retryJoin.length > 0 ||
      discover !== "" ||
      [...snapshotMembers].some((name) => name !== nodeName);
  }

  /**
   * Must be called once the local node has started. Until then the member list counts as
   * incomplete, because it does not contain the local member.
   */
  start(): void {
    this.#isStarted = true;
  }

  onMembersChanged(): void {
    this.#changedAt = this.#now();
  }

  /**
   * Records that a seed responded, possibly the local agent, and that all others have been tried.
   * Returns true if the agent was still waiting for its first contact with a seed.
   */
  recordContact(): boolean {
    const wasAwaiting = this.#isAwaitingPeers;
    this.#isAwaitingPeers = false;
    return wasAwaiting;
  }

  get hasJoined(): boolean {
    if (!this.#isStarted) return false;
    this.#isAwaitingPeers &&= !this.#hasAlivePeer();
    return !this.#isAwaitingPeers;
  }

  /**
   * Whether membership is stable: the agent has joined, nothing has changed recently, and no member
   * is suspect.
   */
  get isSettled(): boolean {
    const isQuiet = this.#now() - this.#changedAt >= quietPeriod;
    return isQuiet && this.hasJoined && this.#serf.countByState().suspect === 0;
  }

  #hasAlivePeer(): boolean {
    const self = this.#serf.local.name;
    return this.#serf.members().some(({ name, status }) => status === "alive" && name !== self);
  }
}
