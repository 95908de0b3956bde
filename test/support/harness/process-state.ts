import { readdirSync, readFileSync } from "node:fs";

/**
 * Returns true if all threads of a process are stopped. SIGSTOP is delivered asynchronously, so a
 * thread can still serve a request after `kill` has returned. Requires Linux.
 */
export function isStopped(pid: number): boolean {
  const tasks = `/proc/${pid}/task`;
  return readdirSync(tasks).every((thread) =>
    /^State:\s+T/m.test(readFileSync(`${tasks}/${thread}/status`, "utf8")),
  );
}
