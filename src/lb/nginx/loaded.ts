import { isObject } from "../../base/json-object.js";
import { type ServedServer, serverKey } from "../model.js";
import type { Notes } from "../proxy.js";
import { serving, type Worker } from "./installation.js";
import { servedServer } from "./lines.js";

/** What some workers have loaded. */
export interface Loaded {
  /** What tells it apart, see {@link generationOf}; undefined if that is not known. */
  readonly generation: string | undefined;
  /** {@link Worker.id}. */
  readonly workers: readonly string[];
  readonly servers: readonly ServedServer[];
  /** True if the file surely changed after they started; never noted. */
  readonly isOutdated?: boolean;
}

/** As many reloads as may have workers that still finish; beyond that the oldest are forgotten. */
const maxEarlier = 32;

const key = "nginx";

/**
 * What nginx serves: it cannot tell, but a worker keeps what it was started with. So what each reload
 * loaded is noted with the workers that it started, also of those that only finish.
 */
export class LoadedByWorkers {
  readonly #notes: Notes;
  /** What was noted last, also if other workers serve now. */
  last: Loaded | undefined;
  /** At most {@link maxEarlier}. */
  #earlier: readonly Loaded[];

  constructor(notes: Notes) {
    this.#notes = notes;
    const kept = notes.read(key);
    const { current, earlier } = isObject(kept) ? kept : {};
    this.last = readLoaded(current);
    this.#earlier = (Array.isArray(earlier) ? earlier : []).flatMap((one) => readLoaded(one) ?? []);
  }

  /**
   * What the serving workers have loaded, if that was noted. A reload replaces all workers, so one known worker
   * is enough: those that took the place of a crashed one have loaded the same.
   */
  of(workers: readonly Worker[]): Loaded | undefined {
    const isNoted = serving(workers).some(({ id }) => this.last?.workers.includes(id));
    return isNoted ? this.last : undefined;
  }

  /** Notes what the workers that serve have loaded. */
  note(loaded: Loaded): void {
    if (this.last !== undefined && this.last.workers.join() !== loaded.workers.join()) {
      this.#earlier = [...this.#earlier, this.last].slice(-maxEarlier);
    }
    this.last = loaded;
    this.#write();
  }

  /**
   * The servers that only the finishing workers have: each worker may still have something under way there.
   * nginx does not tell how much, so they count as one for each worker.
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

/** Notes may be of another version, or damaged: what cannot be read is as good as lost. */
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
