import type { DesiredServer, DesiredState, LiveServer, ProxyObservation } from "../model.js";
import { getServerKey, indexPoolServers } from "../model.js";
import type { PoolStatus, ServerStatus } from "./status.js";

/** Each server's state signature and the time at which it last changed. */
type ChangeTimes = Map<string, { readonly signature: string; readonly since: string }>;

/**
 * Combines the desired, on-disk and live state of each server, and tracks when each last changed.
 */
export class PoolStatusTable {
  #table: readonly PoolStatus[] = [];
  #changeTimes: ChangeTimes = new Map();
  /** The inputs from which the cached table was built. */
  #desired: DesiredState | undefined;
  #text: string | undefined;
  #observed: ProxyObservation | undefined;
  #addresses: ReadonlySet<string> = new Set();

  /** Returns the status of all pools. `at` is the current wall-clock time. */
  pools(at: string, desired: DesiredState, text?: string, observed?: ProxyObservation) {
    if (text !== this.#text) this.#addresses = extractEndpoints(text ?? "");
    else if (desired === this.#desired && observed === this.#observed) return this.#table;
    this.#desired = desired;
    this.#text = text;
    this.#observed = observed;
    const before = this.#changeTimes;
    this.#changeTimes = new Map();
    const all = observed?.servers ?? [];
    const names = [...desired.pools.map(({ name }) => name), ...all.map(({ pool }) => pool)];
    this.#table = Array.from(new Set(names), (name) => {
      const slots = all.filter(({ pool }) => pool === name);
      const wanted = indexPoolServers(desired, name);
      const owned = slots.filter(({ node }) => node !== undefined);
      const liveByKey = new Map(owned.map((live) => [getServerKey(live), live]));
      // Live servers that are not in the desired state come last.
      const merged = new Map<string, DesiredServer | LiveServer>([...wanted, ...liveByKey]);
      const servers = Array.from(merged, ([key, server]) => {
        const desiredServer = wanted.get(key);
        const liveServer = liveByKey.get(key);
        const signature = `${desiredServer?.admission} ${desiredServer?.cause} ${desiredServer?.weight} ${liveServer?.name} ${liveServer?.state} ${liveServer?.weight}`;
        const lastChange = before.get(`${name} ${key}`);
        const since = lastChange?.signature === signature ? lastChange.since : at;
        this.#changeTimes.set(`${name} ${key}`, { signature, since });
        const { node = "", ip, port } = desiredServer ?? server;
        const weight = desiredServer?.weight ?? liveServer?.nominalWeight ?? server.weight;
        const desired = desiredServer
          ? { admission: desiredServer.admission, cause: desiredServer.cause }
          : null;
        const inFile = this.#addresses.has(`${ip} ${port}`);
        const served = liveServer ? toLiveStatus(liveServer) : null;
        return { node, ip, port, weight, desired, inFile, served, since };
      });
      const free = slots.filter(({ node, isStatic }) => node === undefined && !isStatic);
      const hosts = desired.services?.find(({ pool }) => pool === name)?.hosts;
      return { name, ...(hosts && { hosts }), servers, free: free.length };
    });
    return this.#table;
  }
}

function toLiveStatus(server: LiveServer): NonNullable<ServerStatus["served"]> {
  const { name, state, weight, nominalWeight, up, inUse } = server;
  return { name, state, weight: nominalWeight ?? weight, up, inUse };
}

/** Returns every IP address with a port in `text`, formatted as `ip port`. */
function extractEndpoints(text: string): ReadonlySet<string> {
  const matches = text.matchAll(
    /(?:\[([\da-fA-F:.%]+)\]|((?:\d{1,3}\.){3}\d{1,3}|[\da-fA-F:]*::?[\da-fA-F.]+)):(\d{1,5})\b/g,
  );
  return new Set(Array.from(matches, ([, ipv6, ipv4, port]) => `${ipv6 ?? ipv4} ${port}`));
}
