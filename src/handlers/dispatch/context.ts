import type { ActiveRun, Handler } from "./delivery.js";
import type { HandlerSet } from "./handler-set.js";
import type { Backlog } from "./queue/backlog.js";
import type { HandlerDeps } from "./script-runner.js";

/** The state that the sources and the scheduler share. */
export interface DispatchContext extends HandlerDeps {
  readonly handlers: HandlerSet;
  readonly backlog: Backlog;
  readonly runs: Set<ActiveRun>;
  /** Makes the scheduler look at the backlog again. */
  readonly wake: () => void;
}

/**
 * Returns the run that keeps a handler from starting. It belongs to the same group, or to the same
 * command in another role, such as a state handler.
 */
export function findLockHolder(ctx: DispatchContext, handler: Handler): ActiveRun | undefined {
  return [...ctx.runs].find(
    (run) =>
      run.handler.group === handler.group || run.handler.script.trim() === handler.script.trim(),
  );
}

/** Returns undefined while the member list may be incomplete. */
export function listAlive({ members }: DispatchContext): ReturnType<typeof members> {
  return members()?.filter(({ status }) => status === "alive");
}
