import { writeFileSync } from "node:fs";

/**
 * Sets the name by which pgrep, killall and `start-stop-daemon --name` find the process. Setting
 * `process.title` would also do that, but it overwrites the arguments that ps shows.
 */
export function setProcessName(name: string): void {
  try {
    writeFileSync("/proc/self/comm", name, { flag: "r+" });
  } catch {
    // Without a writable /proc, the process keeps the name that Node.js gave it.
  }
}
