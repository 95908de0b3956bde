import type { Address } from "../base/address.js";
import type { Instant } from "../base/units.js";
import type { SwimContext } from "./context.js";
import { startPushPull } from "./push-pull.js";

/** The outcome of a join. It succeeded if at least one member was contacted. */
export interface JoinResult {
  readonly contacted: number;
  readonly failures: readonly JoinFailure[];
}

interface JoinFailure {
  readonly address: Address;
  readonly reason: string;
}

/**
 * Runs a push/pull with each of `targets` in sequence. Like Serf, it continues after the first
 * success.
 */
export function joinSequentially(
  ctx: SwimContext,
  now: Instant,
  targets: readonly Address[],
  done: (result: JoinResult) => void,
): void {
  const failures: JoinFailure[] = [];
  const joinNext = (time: Instant, index: number): void => {
    const address = targets[index];
    if (address === undefined) {
      done({ contacted: targets.length - failures.length, failures });
      return;
    }
    startPushPull(ctx, time, address, true, (finishedAt, reason) => {
      if (reason !== undefined) failures.push({ address, reason });
      joinNext(finishedAt, index + 1);
    });
  };
  joinNext(now, 0);
}
