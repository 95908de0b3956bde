import type { HaproxyObservation } from "./live-server.ts";
import { completeObservation, type HaproxyPoolLayout, readPools } from "./observe.ts";
import type { RuntimeSocket } from "./sockets.ts";

/**
 * Reads the servers of a running HAProxy. Each backend takes two commands, so the servers of the
 * settled pools are taken from the previous read if the process is still the same.
 */
export class PoolReader {
  #previous: HaproxyObservation | undefined;
  /** Reads get a sequence number when they start, because they can complete out of order. */
  #lastSeq = 0;

  /** Throws OperatorError. */
  async read(
    socket: Pick<RuntimeSocket, "send">,
    pools: readonly HaproxyPoolLayout[],
    settled: ReadonlySet<string> = new Set(),
  ): Promise<HaproxyObservation> {
    if (pools.length === 0) return await readPools(socket, []);
    const seq = ++this.#lastSeq;
    const previous = this.#previous;
    const skippedPools = selectSkippedPools(pools, settled, previous);
    const unsettled = pools.filter(({ pool }) => !skippedPools.has(pool));
    let read = await readPools(socket, unsettled);
    if (previous !== undefined && skippedPools.size > 0) {
      if (read.process !== previous.process) return await this.read(socket, pools);
      const kept = previous.servers.filter(({ pool }) => skippedPools.has(pool));
      read = { ...read, servers: [...kept, ...read.servers], skippedPools };
    }
    // After an overtaken read, the previous one may be older than a confirmation, so it is dropped too.
    this.#previous = seq === this.#lastSeq ? read : undefined;
    return completeObservation(read, pools);
  }
}

/** The pools of one backend divide its servers among them, so they are read together. */
function selectSkippedPools(
  pools: readonly HaproxyPoolLayout[],
  settled: ReadonlySet<string>,
  previous: HaproxyObservation | undefined,
): ReadonlySet<string> {
  const known = settled.intersection(new Set(previous?.servers.map(({ pool }) => pool)));
  const needed = new Set(pools.filter(({ pool }) => !known.has(pool)).map((it) => it.backend));
  return new Set(pools.filter(({ backend }) => !needed.has(backend)).map((it) => it.pool));
}
