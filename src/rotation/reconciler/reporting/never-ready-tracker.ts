import { hasLeftUndrained } from "../../../base/cluster/departure.ts";
import { getReadiness } from "../../../base/cluster/readiness.ts";
import type { LbMember, MembershipView } from "../../model/membership-view.ts";
import { indexMembers } from "./pool-judge.ts";

/**
 * Remembers the members that were starting when the balancer first saw them, and have not been ready
 * since. A one-off job under `gossipd run` is such a member, and so is a server that fails to start.
 *
 * A member is identified by its name, so a server that has been ready does not count after a restart.
 * A reload that changes the balancer's configuration replaces the tracker, so the members that have
 * left by then are reported like any others.
 */
export class NeverReadyTracker {
  /** Bounded by the member list. */
  #names: ReadonlySet<string> = new Set();
  /** The subset of `#names` that has rejoined after a departure. */
  #rejoined: ReadonlySet<string> = new Set();
  #view: MembershipView | undefined;

  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** Whether a member that was never ready has been started again, as in a crash loop. */
  hasRejoined(name: string): boolean {
    return this.#rejoined.has(name);
  }

  /** Must be called with every view on which the balancer acts. */
  observe(view: MembershipView): void {
    if (view.members === this.#view?.members) return;
    // The members that the agent finds when it rejoins after a restart may have been ready before.
    const hasJustRejoined = view.hasRestarted === true && this.#view?.hasRestarted !== true;
    const members = hasJustRejoined ? [] : view.members.filter((it) => this.#isNeverReady(it));
    this.#names = new Set(members.map(({ name }) => name));
    const rejoined = members.filter((it) => this.hasRejoined(it.name) || this.#isRejoining(it));
    this.#rejoined = new Set(rejoined.map(({ name }) => name));
    this.#view = view;
  }

  #isRejoining({ name, status }: LbMember): boolean {
    const previous = this.#view && indexMembers(this.#view).get(name);
    return status === "alive" && previous !== undefined && hasLeftUndrained(previous);
  }

  #isNeverReady({ name, status, tags }: LbMember): boolean {
    const readiness = getReadiness(tags);
    if (this.#names.has(name))
      return readiness === "unready" || readiness === "draining" || readiness === "maintenance";
    if (readiness !== "unready") return false;
    // Nothing is known about a member that was gone before the balancer started.
    if (this.#view === undefined) return status === "alive";
    return !indexMembers(this.#view).has(name);
  }
}
