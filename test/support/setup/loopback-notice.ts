import { hasFullLoopbackRange } from "../harness/loopback.ts";

/** Explains, once for the whole project, why loopback-skip.ts skips tests. */
export async function setup(): Promise<void> {
  if (await hasFullLoopbackRange()) return;
  process.stderr.write(
    "SKIPPED: tests that need loopback addresses other than 127.0.0.1; run them on Linux or in a container\n",
  );
}
