import { isObject } from "../../base/json-object.js";
import { type ServedServer, serverKey } from "../model.js";
import type { Notes } from "../proxy.js";
import { serving, type Worker } from "./installation.js";
import { servedServer } from "./lines.js";

/** The configuration that one generation of workers has loaded. */
export interface Loaded {
  /** Hash of the configuration (see {@link computeGeneration}), or undefined if unknown. */
  readonly generation: string | undefined;
  /** The {@link NginxWorker.id} of each worker. */
  readonly workers: readonly string[];
  readonly servers: readonly ServedServer[];
  /** True if the file is known to have changed after the workers started. Never persisted. */
  readonly isOutdated?: boolean;
}

/** Maximum number of old worker generations to track. The oldest are dropped first. */
const maxEarlier = 32;

const key = "nginx";

/**
 * Tracks which configuration each generation of nginx workers has loaded. nginx cannot report this,
 * but a worker keeps the configuration that it started with, so each reload is recorded with the
 * workers that it created.
 */
export class LoadedByWorkers {
  readonly #notes: Notes;
  /** The most recent record, even if different workers serve now. */
  last: Loaded | undefined;
  /** Records of old generations, at most {@link maxOldGenerations}. */
  #earlier: readonly Loaded[];

  constructor(notes: Notes) {
    this.#notes = notes;
    const kept = notes.read(key);
    const { current, earlier } = isObject(kept) ? kept : {};
    this.last = readLoaded(current);
    this.#earlier = (Array.isArray(earlier) ? earlier : []).flatMap((one) => readLoaded(one) ?? []);
  }

  /**
   * Returns the configuration of the active workers, if it was recorded. One known worker suffices,
   * because a reload replaces all workers and a respawned worker gets the same configuration.
   */
  of(workers: readonly Worker[]): Loaded | undefined {
    const isNoted = serving(workers).some(({ id }) => this.last?.workers.includes(id));
    return isNoted ? this.last : undefined;
  }

  /** Records the configuration that the active workers have loaded. */
  note(loaded: Loaded): void {
    if (this.last !== undefined && this.last.workers.join() !== loaded.workers.join()) {
      this.#earlier = [...this.#earlier, this.last].slice(-maxEarlier);
    }
    this.last = loaded;
    this.#write();
  }

  /**
   * Returns the servers that only old workers still use. nginx does not report their in-flight
   * requests, so each old worker counts as one.
   */
  lingering(workers: readonly Worker[], served: readonly ServedServer[]): readonly ServedServer[] {
    const finishing = new Set(workers.filter(({ finishes }) => finishes).map(({ id }) => id));
    const earlier = this.#earlier.filter((one) => one.workers.some((id) => finishing.has(id)));
    if (earlier.length < this.#earlier.length) {
      this.#earlier = earlier;
      this.#write();
    }
    const found = new Map<string, ServedServer>();
    const known = new Set(served.map(identity));
    for (const { servers, workers: ids } of earlier) {
      const inUse = ids.filter((id) => finishing.has(id)).length;
      for (const server of servers.filter((one) => !known.has(identity(one)))) {
        const before = found.get(identity(server))?.inUse ?? 0;
        found.set(identity(server), { ...server, state: "drain", inUse: before + inUse });
      }
    }
    return [...found.values()];
  }

  #write(): void {
    this.#notes.write(key, { current: this.last, earlier: this.#earlier });
  }
}

function identity(server: ServedServer): string {
  return `${server.pool} ${serverKey(server)}`;
}

/**
 * Parses a stored record, which may be corrupt or from another version. Returns undefined if it is
 * unreadable.
 */
function readLoaded(value: unknown): Loaded | undefined {
  const { generation, workers, servers } = isObject(value) ? value : {};
  if (!Array.isArray(workers) || !Array.isArray(servers)) return undefined;
  return {
    generation: typeof generation === "string" ? generation : undefined,
    workers: workers.filter((id): id is string => typeof id === "string"),
    servers: servers.flatMap((one: unknown) =>
      isObject(one) && typeof one.pool === "string" ? (servedServer(one.pool, one) ?? []) : [],
    ),
  };
}
