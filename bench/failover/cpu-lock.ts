let lastTask: Promise<unknown> = Promise.resolve();

/**
 * Runs `task` after all earlier tasks have ended. Starting a process takes enough CPU time to distort
 * a sub-second measurement in a concurrent scenario, so both hold this lock.
 */
export function withCpuLock<T>(task: () => Promise<T>): Promise<T> {
  const result = lastTask.then(task);
  lastTask = result.catch(() => {});
  return result;
}
