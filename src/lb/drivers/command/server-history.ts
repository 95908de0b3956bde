import { uptime } from "node:os";
import type { Instant } from "../../../base/units.js";
import { readProcessEntrySync, ticksPerSecond } from "../../../system/processes.js";
import { getAddressKey, type LiveServer } from "../../model/live-state.js";

type Address = Pick<LiveServer, "ip" | "port">;

interface Arrival {
  /** When the address was first known, in clock ticks since boot. No script had it before. */
  readonly knownAtTicks: number;
  /** When the address was first in the proxy. */
  addedAt?: Instant;
}

/** Maximum number of addresses to remember. Beyond it, the history starts again. */
const maxAddresses = 20_000;

/**
 * Determines which old workers cannot route to a server when the proxy's configuration is unknown.
 *
 * A worker must have started before the server was known, because a script may write the whole list
 * for any event. It must also have been replaced by the time that the server was added, because a
 * script may add servers at run time. The workers that preceded the first change can have any server.
 */
export class ServerHistory {
  readonly #arrivals = new Map<string, Arrival>();
  #initialPids: ReadonlySet<number> | undefined;

  /** Call this before a script or the proxy can learn of `servers`. */
  recordKnown(servers: readonly Address[]): void {
    if (this.#arrivals.size > maxAddresses) {
      this.#arrivals.clear();
      this.#initialPids = undefined;
    }
    const knownAtTicks = Math.floor(uptime() * ticksPerSecond);
    for (const key of servers.map(getAddressKey))
      if (!this.#arrivals.has(key)) this.#arrivals.set(key, { knownAtTicks });
  }

  /** Records that the proxy has `servers` after a change, before which `pids` were running. */
  recordChange(servers: readonly LiveServer[], now: Instant, pids?: ReadonlySet<number>): void {
    this.#initialPids ??= pids;
    for (const server of servers) {
      const arrival = this.#arrivals.get(getAddressKey(server));
      if (arrival !== undefined && server.state === "ready") arrival.addedAt ??= now;
    }
  }

  /** Whether a worker may have the server. The change that replaced it began at `replacedAt`. */
  mayHave(pid: number, replacedAt: Instant, server: Address): boolean {
    const arrival = this.#arrivals.get(getAddressKey(server));
    if (arrival?.addedAt === undefined || replacedAt >= arrival.addedAt) return true;
    if (this.#initialPids?.has(pid) ?? true) return true;
    return (readProcessEntrySync(pid)?.startTicks ?? 0) >= arrival.knownAtTicks;
  }
}
