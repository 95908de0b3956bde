import type { Member } from "../../../base/cluster/member.js";
import type { PoolController } from "../../../base/cluster/pool-handlers.js";
import { type DispatchContext, listAlive } from "../context.js";
import type { Handler } from "../delivery.js";
import { matchesStateFilter } from "../handler-spec.js";

/** Returns a check that says once that handlers miss members which they would get without the pool. */
export function createMissedMemberCheck(ctx: DispatchContext) {
  /** The filters of the state handlers that have been reported, and undefined for the event handlers. */
  const reported = new Set<string | undefined>();
  return ({ script, state }: Handler, changed: readonly Member[], pool: PoolController): void => {
    if (reported.has(state?.filter) || state?.tags.size === 0) return;
    const candidates = state
      ? (listAlive(ctx) ?? []).filter(({ tags }) => matchesStateFilter(state, tags))
      : changed.filter(({ name, tags }) => name !== ctx.self().name && !pool.selects(tags));
    const member = candidates[0]?.name;
    if (member === undefined || candidates.some(({ tags }) => pool.selects(tags))) return;
    reported.add(state?.filter);
    ctx.log.warn(
      state ? { filter: state.filter, script, member } : { member },
      state
        ? "state handler gets none of its members, because -handler-pool does not select them; add a tag that the selector excludes to its filter"
        : "event handlers get no events for members that -handler-pool does not select; if a script maintains several services, select them all, as in 'role in (web|api)', and filter by role in the script",
    );
  };
}
