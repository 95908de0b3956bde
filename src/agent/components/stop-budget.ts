// The time limits of a stop. Docker sends SIGKILL 10 s after its stop signal, and a member that has not
// left by then counts as failed. A leave takes about 2 s, so the defaults must add up as follows, which
// stop-budget.test.ts checks:
//
// - An application that exits at once: drain (6 s) + close (1 s) + leave (2 s) = 9 s.
// - One that hangs after a drain of up to 4 s: shutdown budget (7 s) + leave (2 s) = 9 s.
// - One that hangs after a whole drain: drain (6 s) + minimum leave delay (3 s) = 9 s until the leave
//   is broadcast. The agent may be killed while it waits for the leave to propagate. The close and the
//   abort of a reload take their time from the leave delay.
import { type Millis, seconds } from "../../base/units.ts";
import type { Settings } from "../config/settings.ts";

/** Leaves an application time for its clean-up. */
export const defaultDrainTimeout: Millis = seconds(6);

/**
 * How long to wait after `drain_timeout` for the balancers to confirm that they have closed the
 * remaining connections.
 */
export const closeTimeout: Millis = seconds(1);

/** A reload takes a fraction of this, and a slow script must not use up the container's grace period. */
const maxReloadWait: Millis = seconds(2);

/** A script that ignores SIGTERM is killed after a second. */
export const maxAbortWait: Millis = 1_500;

/**
 * Time after which a member leaves, even if its application is still stopping. It comes no earlier,
 * because a leave handler may take away what the application needs for its clean-up.
 */
const shutdownBudget: Millis = seconds(7);

/** Minimum time that the application gets to stop before the leave, unless the drain is overdue. */
const minLeaveDelay: Millis = seconds(3);

/** Applies only if no signal has asked for the stop, so that nothing else would end a hung application. */
export const defaultStopTimeout: Millis = seconds(30);

/**
 * Maximum time to wait for an in-flight join before leaving after the application exits. An
 * unresponsive seed can block the join for much longer, but a distant one needs two round trips.
 */
export const joinGrace: Millis = seconds(2);

/** Time for gossiping the user events that an application sends after its member has left. */
export const eventGrace: Millis = seconds(1);

/** Maximum time to wait for the leave broadcast. */
export const leaveTimeout: Millis = seconds(3);

/** Without a stop timeout, the wait for a reload must not delay the leave beyond `shutdownBudget`. */
export function computeReloadWait(
  { stopTimeout }: Pick<Settings, "stopTimeout">,
  elapsed: Millis,
): Millis {
  if (stopTimeout !== undefined) return maxReloadWait;
  const spareTime = Math.max(0, shutdownBudget - minLeaveDelay - elapsed);
  return Math.min(maxReloadWait, spareTime);
}

/**
 * Returns how long the leave waits for an application without a stop timeout. `elapsed` is the time
 * between the start of the drain and the stop signal. A user who has allowed more time before that
 * signal has also raised the grace period, so the leave then has no deadline.
 */
export function computeLeaveDelay(
  { drainTimeout = 0, stopDelay }: Pick<Settings, "drainTimeout" | "stopDelay">,
  elapsed: Millis,
): Millis {
  const wanted = Math.max(minLeaveDelay, shutdownBudget - elapsed);
  const hasRaisedTimeouts = Math.max(drainTimeout, stopDelay) > defaultDrainTimeout;
  if (hasRaisedTimeouts) return wanted;
  const deadline = defaultDrainTimeout + minLeaveDelay;
  return Math.max(0, Math.min(wanted, deadline - elapsed));
}
