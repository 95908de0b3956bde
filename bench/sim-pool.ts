import { once } from "node:events";
import { Worker } from "node:worker_threads";
import type { SeedResult } from "./sim-worker.ts";

/** Number of seeds queued per worker, so that a worker never idles waiting for the main thread. */
const queueDepth = 4;

/**
 * Simulates seeds in parallel on `jobs` worker threads. A seed's result does not depend on the
 * worker or on the other seeds.
 */
export async function simulateMany(options: {
  readonly jobs: number;
  /** Whether the seeds generate plans that compare runs with and without the extensions. */
  readonly compare: boolean;
  /** Returns the next seed, or undefined to stop. */
  readonly next: () => number | undefined;
  readonly done: (result: SeedResult) => void;
}): Promise<void> {
  const { compare, done, jobs, next } = options;
  await Promise.all(
    Array.from({ length: jobs }, async () => {
      const worker = new Worker(new URL("./sim-worker.ts", import.meta.url), {
        workerData: { compare },
      });
      let inFlight = 0;
      const feed = (): void => {
        while (inFlight < queueDepth) {
          const seed = next();
          if (seed === undefined) break;
          inFlight += 1;
          worker.postMessage(seed);
        }
        if (inFlight === 0) void worker.terminate();
      };
      worker.on("message", (result: SeedResult) => {
        inFlight -= 1;
        done(result);
        feed();
      });
      feed();
      // A worker error is a bug. `once` rejects with it, which aborts the whole run.
      await once(worker, "exit");
    }),
  );
}
