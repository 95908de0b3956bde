import { cpus } from "node:os";

/** Returns a function that reports the usage of all cores since this call, in percent. */
export function startMachineCpuMeter(): () => number {
  const startedAt = performance.now();
  const idleBefore = readIdleMillis();
  return () => {
    const capacity = cpus().length * (performance.now() - startedAt);
    return 100 * (1 - (readIdleMillis() - idleBefore) / capacity);
  };
}

function readIdleMillis(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle, 0);
}
