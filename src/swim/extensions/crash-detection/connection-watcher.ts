import type { CancelTimer } from "../../../base/time/timers.ts";
import type { Instant } from "../../../base/units.ts";
import type { SwimContext } from "../../context.ts";
import {
  establishedAge,
  isDeadOrLeft,
  isEstablished,
  type SwimMember,
  supportsProtocol,
} from "../../members/member.ts";
import { HeldConnection, type HeldConnectionListener } from "./held-connection.ts";

/** Maximum number of watched members to which a connection is held. The rest are only pinged. */
const maxWatchedConnections = 100;

/** The memberlist protocol version that introduced TCP pings. */
const tcpPingProtocolVersion = 3;

/**
 * Maintains the {@link HeldConnection}s to the watched members and to the next members on the hash
 * ring. Every node computes the same ring, so each member is watched by its three predecessors, and
 * its crash is noticed even if two of them crash with it or are Serf agents.
 */
export class ConnectionWatcher {
  readonly #ctx: SwimContext;
  readonly #listener: HeldConnectionListener;
  /** Connections by member name: at most {@link maxWatchedConnections} plus four neighbours. */
  readonly #connections = new Map<string, HeldConnection>();
  #watched: ReadonlySet<string> = new Set();
  /** The earliest time of the next update. It limits the rate of new connections under churn. */
  #nextUpdateAt: Instant = 0;
  #isUpdateScheduled = false;
  #cancelRecheck: CancelTimer = () => {};

  constructor(ctx: SwimContext, listener: HeldConnectionListener) {
    this.#ctx = ctx;
    this.#listener = {
      ...listener,
      handleClose: (now, member) => {
        if (!this.#mayBeProxied(member.name)) listener.handleClose(now, member);
      },
    };
  }

  start(now: Instant): void {
    const { config, neighbours } = this.#ctx;
    this.#nextUpdateAt = now;
    if (config.neighbourConnections !== true && config.watchConnections !== true) return;
    neighbours.onMembersChanged = () => this.#scheduleUpdate();
    this.#scheduleUpdate();
  }

  setWatched(names: ReadonlySet<string>): void {
    if (this.#ctx.config.watchConnections !== true) return;
    this.#watched = names;
    this.#scheduleUpdate();
  }

  /**
   * A proxy closes connections when it restarts, so that is no evidence of a crash. A Serf agent does
   * not reveal a proxy, so it is assumed to be behind one if any other member is.
   */
  #mayBeProxied(name: string): boolean {
    return (
      this.#connections.get(name)?.isProxied ??
      [...this.#connections.values()].some(({ isProxied }) => isProxied === true)
    );
  }

  #scheduleUpdate(): void {
    // Held connections exist only to detect crashes.
    if (this.#isUpdateScheduled || this.#ctx.config.refusals !== true) return;
    this.#isUpdateScheduled = true;
    this.#ctx.host.timers.at(this.#nextUpdateAt, (now) => this.#update(now));
  }

  #update(now: Instant): void {
    const { config, self } = this.#ctx;
    this.#isUpdateScheduled = false;
    this.#nextUpdateAt = now + config.timing.probeTimeout;
    const selected = self.leaving ? [] : [...this.#selectWatched(), ...this.#selectNeighbours(now)];
    const wanted = new Map(selected.map((member) => [member.name, member]));
    for (const [name, connection] of this.#connections) {
      if (wanted.get(name)?.address === connection.address) continue;
      connection.close();
      this.#connections.delete(name);
    }
    for (const [name, member] of wanted) {
      if (this.#connections.has(name) || !supportsProtocol(member, tcpPingProtocolVersion))
        continue;
      const connection = new HeldConnection(this.#ctx, member, this.#listener);
      this.#connections.set(name, connection);
      connection.open(now);
    }
  }

  #selectWatched(): SwimMember[] {
    const selected: SwimMember[] = [];
    for (const name of this.#watched) {
      const member = this.#ctx.members.get(name);
      if (member !== undefined && !isDeadOrLeft(member)) selected.push(member);
      if (selected.length === maxWatchedConnections) break;
    }
    return selected;
  }

  /**
   * Selects the successors on the ring. If they have all just joined, they may soon leave again, so
   * the first established member after them is selected too. Under sustained churn, the established
   * members then still watch each other.
   */
  #selectNeighbours(now: Instant): SwimMember[] {
    const { config, local, neighbours } = this.#ctx;
    const successors = config.neighbourConnections === true ? neighbours.successors : [];
    if (successors.length === 0 || successors.some((member) => isEstablished(member, now)))
      return successors;
    const oldestChange = Math.min(...successors.map(({ changedAt }) => changedAt));
    this.#scheduleRecheck(oldestChange + establishedAge);
    // A node that has just started regards no member as established, so skip the search.
    const fallback = isEstablished(local, now)
      ? neighbours.findSuccessor((member) => isEstablished(member, now))
      : undefined;
    return fallback === undefined ? successors : [...successors, fallback];
  }

  #scheduleRecheck(when: Instant): void {
    this.#cancelRecheck();
    this.#cancelRecheck = this.#ctx.host.timers.cancellableAt(when, () => this.#scheduleUpdate());
  }
}
