import { setTimeout as sleep } from "node:timers/promises";
import type { BackgroundWork } from "../../base/cluster/pool-handlers.ts";
import { type Millis, maxTimerDelay } from "../../base/units.ts";
import type { Subprocess } from "../../system/subprocess/subprocess.ts";

/** The first interval between two searches for a listener. It grows, because each reads all of /proc. */
const firstPollInterval: Millis = 200;
const pollIntervalGrowth = 1.5;

/** Tracks the processes that hold an exited script's output open. Polling starts on the first wait. */
export function watchBackgroundWork(child: Subprocess): BackgroundWork {
  let ended: Promise<void> | undefined;
  return {
    waitForEnd() {
      ended ??= waitForEnd(child);
      return ended;
    },
  };
}

async function waitForEnd(child: Subprocess): Promise<void> {
  const released = child.outputReleased.then(() => true);
  let interval = firstPollInterval;
  // A process that listens on a port is a service, such as a proxy, and never releases the output.
  while (!(await child.isOutputHeldByListener())) {
    const isReleased = await Promise.race([released, sleep(interval, false, { ref: false })]);
    if (isReleased) return;
    interval = Math.min(interval * pollIntervalGrowth, maxTimerDelay);
  }
}
