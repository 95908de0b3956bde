// Neither HAProxy nor nginx reports that it is loading its configuration. Both masters block their
// reload signal until the new workers have started, however the reload was triggered, and any user
// can read a process's signal masks.

import { constants } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import type { Millis } from "../../../base/units.js";
import { readProcStatusBitmask } from "../../../system/processes.js";

const pollInterval: Millis = 10;

/** Whether a master is reloading, or has yet to handle its reload `signal`. */
export function isReloading(pid: number, signal: NodeJS.Signals): boolean {
  const bit = 1n << BigInt(constants.signals[signal] - 1);
  return (["ShdPnd", "SigBlk"] as const).some(
    (mask) => ((readProcStatusBitmask(pid, mask) ?? 0n) & bit) !== 0n,
  );
}

/** Waits for a reload in progress to end. Returns false if it outlasts `timeout`. */
export async function waitForIdleMaster(
  pid: number,
  signal: NodeJS.Signals,
  timeout: Millis,
): Promise<boolean> {
  const deadline = performance.now() + timeout;
  while (isReloading(pid, signal)) {
    if (performance.now() >= deadline) return false;
    await sleep(pollInterval);
  }
  return true;
}
