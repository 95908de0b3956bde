/** libuv's thread pool, which runs asynchronous file operations and name lookups. */
import { access } from "node:fs";
import { countFreeTasks } from "./free-tasks.ts";

const defaultSize = 4;
const maxSize = 1_024;

/** Returns the number of threads that libuv creates for a value of `UV_THREADPOOL_SIZE`. */
export function parseThreadPoolSize(value: string | undefined): number {
  if (value === undefined) return defaultSize;
  // libuv reads the value with atoi(3) into an unsigned integer, and replaces zero with one.
  const size = Number.parseInt(value, 10) || 1;
  return size < 0 ? maxSize : Math.min(size, maxSize);
}

/**
 * Creates the pool's threads now. libuv otherwise creates them on first use, and aborts the process
 * if a limit on tasks has been reached by then.
 *
 * The pool still waits for its first use, which may never come, if it does not fit now. So does a pool
 * with a configured size, which may be meant for the application.
 */
export function startDefaultThreadPool(): void {
  if (process.env.UV_THREADPOOL_SIZE !== undefined || countFreeTasks() < defaultSize) return;
  access("/", () => {});
}
