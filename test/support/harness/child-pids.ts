import { readFileSync } from "node:fs";

/** Returns the PIDs of a process's children, and throws if it has exited. Requires Linux. */
export function readChildPids(pid: number): string[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [];
}
