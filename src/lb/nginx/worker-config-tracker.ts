import { isObject } from "../../base/json-object.js";
import { getServerKey, type LiveServer } from "../model.js";
import type { StateStore } from "../proxy.js";
import { filterActiveWorkers, type NginxWorker } from "./installation.js";
import { toLiveServer } from "./upstreams.js";

/** The configuration that one generation of workers has loaded. */
export interface NginxLoadedConfig {
  /** Hash of the configuration (see {@link computeConfigGeneration}), or undefined if unknown. */
  readonly generation: string | undefined;
  /** The {@link NginxWorker.id} of each worker. */
  readonly workers: readonly string[];
  readonly servers: readonly LiveServer[];
  /** True if the file is known to have changed after the workers started. Never persisted. */
  readonly isOutdated?: boolean;
}

/** Maximum number of old worker generations to track. The oldest are dropped first. */
const maxOldGenerations = 32;

const stateKey = "nginx";

/**
 * Tracks which configuration each generation of nginx workers has loaded. nginx cannot report this,
 * but a worker keeps the configuration that it started with, so each reload is recorded with the
 * workers that it created.
 */
export class WorkerConfigTracker {
  readonly #stateStore: StateStore;
  /**
   * The most recently recorded configuration. Its workers may since have been replaced by an
   * external reload.
   */
  last: NginxLoadedConfig | undefined;
  /** Records of old generations, at most {@link maxOldGenerations}. */
  #previous: readonly NginxLoadedConfig[];

  constructor(stateStore: StateStore) {
    this.#stateStore = stateStore;
    const stored = stateStore.read(stateKey);
    const { current, earlier } = isObject(stored) ? stored : {};
    this.last = parseLoadedConfig(current);
    this.#previous = (Array.isArray(earlier) ? earlier : []).flatMap(
      (item) => parseLoadedConfig(item) ?? [],
    );
  }

  /**
   * Returns the configuration of the active workers, if it was recorded. One known worker suffices,
   * because a reload replaces all workers and a respawned worker gets the same configuration.
   */
  find(workers: readonly NginxWorker[]): NginxLoadedConfig | undefined {
    const isRecorded = filterActiveWorkers(workers).some(({ id }) =>
      this.last?.workers.includes(id),
    );
    return isRecorded ? this.last : undefined;
  }

  /** Records the configuration that the active workers have loaded. */
  record(loaded: NginxLoadedConfig): void {
    if (this.last !== undefined && this.last.workers.join() !== loaded.workers.join()) {
      this.#previous = [...this.#previous, this.last].slice(-maxOldGenerations);
    }
    this.last = loaded;
    this.#save();
  }

  /**
   * Returns the servers that only old workers still use. nginx does not report their in-flight
   * requests, so each old worker is counted as one request.
   */
  drainingServers(
    workers: readonly NginxWorker[],
    served: readonly LiveServer[],
  ): readonly LiveServer[] {
    const finishing = new Set(
      workers.filter(({ isShuttingDown }) => isShuttingDown).map(({ id }) => id),
    );
    const earlier = this.#previous.filter((generation) =>
      generation.workers.some((id) => finishing.has(id)),
    );
    if (earlier.length < this.#previous.length) {
      this.#previous = earlier;
      this.#save();
    }
    const byKey = new Map<string, LiveServer>();
    const known = new Set(served.map(poolServerKey));
    for (const { servers, workers: ids } of earlier) {
      const inUse = ids.filter((id) => finishing.has(id)).length;
      for (const server of servers.filter((candidate) => !known.has(poolServerKey(candidate)))) {
        const before = byKey.get(poolServerKey(server))?.inUse ?? 0;
        byKey.set(poolServerKey(server), { ...server, state: "drain", inUse: before + inUse });
      }
    }
    return [...byKey.values()];
  }

  #save(): void {
    this.#stateStore.write(stateKey, { current: this.last, earlier: this.#previous });
  }
}

function poolServerKey(server: LiveServer): string {
  return `${server.pool} ${getServerKey(server)}`;
}

/**
 * Parses a stored record, which may be corrupt or from another version. Returns undefined if it is
 * unreadable.
 */
function parseLoadedConfig(value: unknown): NginxLoadedConfig | undefined {
  const { generation, workers, servers } = isObject(value) ? value : {};
  if (!Array.isArray(workers) || !Array.isArray(servers)) return undefined;
  return {
    generation: typeof generation === "string" ? generation : undefined,
    workers: workers.filter((id): id is string => typeof id === "string"),
    servers: servers.flatMap((item: unknown) =>
      isObject(item) && typeof item.pool === "string" ? (toLiveServer(item.pool, item) ?? []) : [],
    ),
  };
}
