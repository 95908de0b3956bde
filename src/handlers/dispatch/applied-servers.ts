import type { PoolServer, TargetServer } from "../../base/cluster/pool-handlers.js";
import { tagsEqual } from "../../serf/tags.js";

/** One difference between the servers that a script has applied and those in rotation. */
export interface PoolChange {
  readonly kind: "departure" | "join" | "update";
  /** For a departure, the server as the script last saw it. */
  readonly server: PoolServer;
}

interface Entry {
  readonly server: PoolServer;
  /** False if the last join or departure may or may not have taken effect. */
  readonly isCertain: boolean;
  /** The change that was last started, and how often in a row. Cleared when it succeeds. */
  readonly attempts?: { readonly kind: PoolChange["kind"]; readonly count: number };
}

export function getPoolServerKey({ node, ip, port }: PoolServer): string {
  return `${node} ${ip} ${port}`;
}

/** Tracks the servers that one script has applied. A server stays until its departure succeeds. */
export class AppliedServers {
  readonly #entries = new Map<string, Entry>();

  /** Adds servers that the script may have applied earlier, for example before a restart. */
  assume(servers: readonly PoolServer[]): void {
    for (const server of servers) {
      const key = getPoolServerKey(server);
      if (!this.#entries.has(key)) this.#entries.set(key, { server, isCertain: false });
    }
  }

  get(server: PoolServer): PoolServer | undefined {
    return this.#entries.get(getPoolServerKey(server))?.server;
  }

  /** Returns the changes that lead to `wanted`, with the departures first. */
  listChanges(wanted: readonly TargetServer[]): PoolChange[] {
    const unwanted = new Map(this.#entries);
    const changes = wanted.flatMap((server): PoolChange | [] => {
      const key = getPoolServerKey(server);
      const entry = this.#entries.get(key);
      unwanted.delete(key);
      // A server from before a restart may be dead, so its join waits until its member is seen.
      if (entry !== undefined && !entry.attempts && server.rotation === "held") return [];
      if (!entry?.isCertain) return { kind: "join", server };
      const isCurrent = !entry.attempts && tagsEqual(entry.server.tags, server.tags);
      return isCurrent ? [] : { kind: "update", server };
    });
    const toDeparture = ({ server }: Entry): PoolChange => ({ kind: "departure", server });
    return [...Array.from(unwanted.values(), toDeparture), ...changes];
  }

  countAttempts({ kind, server }: PoolChange): number {
    const { attempts } = this.#entries.get(getPoolServerKey(server)) ?? {};
    return attempts?.kind === kind ? attempts.count : 0;
  }

  recordStart(change: PoolChange): void {
    const { kind, server } = change;
    const isUpdate = kind === "update";
    this.#entries.set(getPoolServerKey(server), {
      server: (isUpdate && this.get(server)) || server,
      isCertain: isUpdate,
      attempts: { kind, count: this.countAttempts(change) + 1 },
    });
  }

  recordSuccess({ kind, server }: PoolChange): void {
    if (kind === "departure") this.#entries.delete(getPoolServerKey(server));
    else this.#entries.set(getPoolServerKey(server), { server, isCertain: true });
  }
}
