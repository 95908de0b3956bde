import { type Instant, seconds } from "../../base/units.js";
import type { Serf } from "../../serf/serf.js";
import type { Settings } from "../config/settings.js";

/** Ten rounds of gossip: after so long without a change, what was under way has arrived. */
const calm = seconds(2);

/**
 * Whether the agent may already know all members. It does not while it has members to join, or remembers
 * some from before its start, and none of them has answered: a balancer that acted on such a list would take
 * all others for gone.
 */
export class Arrival {
  readonly #serf: Pick<Serf, "instances" | "local" | "members">;
  readonly #now: () => Instant;
  #changedAt: Instant;
  #awaitsOthers: boolean;
  #isMember = false;

  /** `remembered`: the names that a snapshot has. */
  constructor(
    serf: Pick<Serf, "instances" | "local" | "members">,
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

  /** The agent is a member from now on; before, it does not even know itself. */
  begin(): void {
    this.#isMember = true;
  }

  changed(): void {
    this.#changedAt = this.#now();
  }

  /** A member that the agent was to join has answered, even if that is the agent itself; true if that is news. */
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

  /** Whether the list is worth acting on: it is complete, has not changed lately, and no member is suspected. */
  get isSettled(): boolean {
    const isCalm = this.#now() - this.#changedAt >= calm;
    return isCalm && this.isComplete && this.#serf.instances().suspect === 0;
  }

  #hasCompany(): boolean {
    const self = this.#serf.local.name;
    return this.#serf.members().some(({ name, status }) => status === "alive" && name !== self);
  }
}
