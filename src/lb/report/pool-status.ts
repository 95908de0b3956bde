import type { Desired, ProxyObservation, ServedServer, Server } from "../model.js";
import { serverKey, serversIn } from "../model.js";
import type { PoolStatus, ServerStatus } from "./status.js";

/** Since when each server of a table is as its signature says. */
type Ages = Map<string, { readonly signature: string; readonly since: string }>;

/** Puts what is wanted, written and served side by side, and remembers since when it is so. */
export class PoolTable {
  #table: readonly PoolStatus[] = [];
  #ages: Ages = new Map();
  /** What the table was made of. */
  #desired: Desired | undefined;
  #text: string | undefined;
  #observed: ProxyObservation | undefined;
  #addresses: ReadonlySet<string> = new Set();

  /** `at`: the wall clock now. */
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
      // Servers that are not wanted come last.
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

/** All that looks like an address with a port, as `ip port`. */
function endpointsIn(text: string): ReadonlySet<string> {
  const found = text.matchAll(
    /(?:\[([\da-fA-F:.%]+)\]|((?:\d{1,3}\.){3}\d{1,3}|[\da-fA-F:]*::?[\da-fA-F.]+)):(\d{1,5})\b/g,
  );
  return new Set(Array.from(found, ([, six, four, port]) => `${six ?? four} ${port}`));
}
