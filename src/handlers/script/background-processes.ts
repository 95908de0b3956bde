import { setTimeout as sleep } from "node:timers/promises";
import type { BackgroundWork } from "../../base/cluster/pool-handlers.js";
import { type Millis, maxTimerDelay } from "../../base/units.js";
import type { Subprocess } from "../../system/subprocess.js";

/** The first interval between two searches for a listener. It grows, because each reads all of /proc. */
const firstPollInterval: Millis = 200;

/** Tracks the processes that hold an exited script's output open. Polling starts on the first wait. */
export function watchBackgroundWork(child: Subprocess): BackgroundWork {
  let ended: Promise<void> | undefined;
  return { waitForEnd: () => (ended ??= waitForEnd(child)) };
}

async function waitForEnd(child: Subprocess): Promise<void> {
  const released = child.outputReleased.then(() => true);
  for (let interval = firstPollInterval; !(await child.isOutputHeldByListener()); interval *= 1.5) {
    const poll = sleep(Math.min(interval, maxTimerDelay), false, { ref: false });
    if (await Promise.race([released, poll])) return;
  }
}
