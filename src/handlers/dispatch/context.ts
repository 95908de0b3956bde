import type { Member } from "../../base/cluster/member.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { HandlerEvent } from "../script/handler-input.ts";
import type { Batch, ChangeBatch, ChangeDelivery, Delivery, RetryBatch } from "./delivery.ts";
import type { Handler } from "./handler.ts";
import type { HandlerSet } from "./handler-set.ts";
import type { Backlog } from "./queue/backlog.ts";
import type { CompletedRun, HandlerDeps } from "./script-runner.ts";

/** The state that the sources and the scheduler share. */
export interface DispatchContext extends HandlerDeps {
  readonly handlers: HandlerSet;
  readonly backlog: Backlog;
  readonly runs: Set<ActiveRun>;
  readonly getSource: (handler: Handler) => Source;
  /** Makes the scheduler look at the backlog again. */
  readonly wake: () => void;
}

export interface ActiveRun {
  /** The handler at the start of the run. A reload can give the batch another. */
  readonly handler: Handler;
  readonly batch: Batch;
  readonly startedAt: Instant;
  /** Undefined for a first attempt. */
  readonly retry: RetryBatch | undefined;
  readonly controller: AbortController;
}

/** Where a handler's member events come from: the member list or the handler pool. */
export interface Source {
  /** Returns the time before which the source does not let a delivery start. */
  getHoldEnd?(delivery: Delivery): Instant;
  getMaxRetryDelay?(delivery: ChangeDelivery): Millis;
  /** Returns the joins that could run first if a departure would leave the proxy without a server. */
  listReplacements(departure: ChangeDelivery): readonly ChangeDelivery[];
  /**
   * Returns the part of a batch to run now. A source can instead change the backlog, by expediting
   * joins or queueing an undo. It then returns `reordered`, and the scheduler selects again.
   */
  reviseBatch(batch: ChangeBatch): ChangeBatch | "reordered";
  /** Returns the script's input, or undefined if the run has become unnecessary. */
  prepareRun(batch: Batch, event: HandlerEvent | undefined): PreparedRun | undefined;
}

export interface PreparedRun {
  readonly event: HandlerEvent;
  /** Called once the backlog reflects the result. */
  onEnd?(run: CompletedRun): void;
}

/** The start time of a delivery that waits for nothing. */
export const immediately: Instant = 0;

/** The start time of a delivery that waits for something other than the clock. */
export const blocked: Instant = Number.POSITIVE_INFINITY;

/**
 * Returns the run that keeps a handler from starting. It belongs to the same group, or to the same
 * command in another role, such as a state handler.
 */
export function findLockHolder(ctx: DispatchContext, handler: Handler): ActiveRun | undefined {
  for (const run of ctx.runs) {
    const isSameCommand = run.handler.script.trim() === handler.script.trim();
    if (run.handler.group === handler.group || isSameCommand) return run;
  }
  return undefined;
}

/** Returns undefined while the member list may be incomplete. */
export function listAlive({ members }: DispatchContext): readonly Member[] | undefined {
  return members()?.filter(({ status }) => status === "alive");
}
