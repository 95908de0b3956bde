import type { Desired, ProxyObservation, ServedServer, Server } from "../model.js";
import { serverKey, serversIn } from "../model.js";
import type { PoolStatus, ServerStatus } from "./status.js";

/** Each server's state signature and the time at which it last changed. */
type Ages = Map<string, { readonly signature: string; readonly since: string }>;

/**
 * Combines the desired, on-disk and live state of each server, and tracks when each last changed.
 */
export class PoolTable {
  #table: readonly PoolStatus[] = [];
  #ages: Ages = new Map();
  /** The inputs from which the cached table was built. */
  #desired: Desired | undefined;
  #text: string | undefined;
  #observed: ProxyObservation | undefined;
  #addresses: ReadonlySet<string> = new Set();

  /** Returns the status of all pools. `at` is the current wall-clock time. */
  pools(at: string, desired: Desired, text?: string, observed?: ProxyObservation) {
    if (text !== this.#text) this.#addresses = endpointsIn(text ?? "");
    else if (desired === this.#desired && observed === this.#observed) return this.#table;
    this.#desired = desired;
    this.#text = text;
    this.#observed = observed;
    const before = this.#ages;
    this.#ages = new Map();
    const all = observed?.servers ?? [];
    const names = [...desired.pools.map(({ name }) => name), ...all.map(({ pool }) => pool)];
    this.#table = Array.from(new Set(names), (name) => {
      const slots = all.filter(({ pool }) => pool === name);
      const wanted = serversIn(desired, name);
      const owned = slots.filter(({ node }) => node !== undefined);
      const taken = new Map(owned.map((one) => [serverKey(one), one]));
      // Live servers that are not in the desired state come last.
      const either = new Map<string, Server | ServedServer>([...wanted, ...taken]);
      const servers = Array.from(either, ([key, server]) => {
        const want = wanted.get(key);
        const has = taken.get(key);
        const signature = `${want?.admission} ${want?.cause} ${want?.weight} ${has?.name} ${has?.state} ${has?.weight}`;
        const age = before.get(`${name} ${key}`);
        const since = age?.signature === signature ? age.since : at;
        this.#ages.set(`${name} ${key}`, { signature, since });
        const { node = "", ip, port, weight } = want ?? server;
        const desired = want ? { admission: want.admission, cause: want.cause } : null;
        const inFile = this.#addresses.has(`${ip} ${port}`);
        const served = has ? servedOf(has) : null;
        return { node, ip, port, weight, desired, inFile, served, since };
      });
      return { name, servers, free: slots.length - owned.length };
    });
    return this.#table;
  }
}

function servedOf(server: ServedServer): NonNullable<ServerStatus["served"]> {
  const { name, state, weight, up, inUse } = server;
  return { name, state, weight, up, inUse };
}

/** Returns every IP address with a port in `text`, formatted as `ip port`. */
function endpointsIn(text: string): ReadonlySet<string> {
  const found = text.matchAll(
    /(?:\[([\da-fA-F:.%]+)\]|((?:\d{1,3}\.){3}\d{1,3}|[\da-fA-F:]*::?[\da-fA-F.]+)):(\d{1,5})\b/g,
  );
  return new Set(Array.from(found, ([, six, four, port]) => `${six ?? four} ${port}`));
}
