import type { Member } from "../../../base/cluster/member.ts";
import type { PoolController } from "../../../base/cluster/pool-handlers.ts";
import { type DispatchContext, listAlive } from "../context.ts";
import type { Handler } from "../handler.ts";
import { matchesStateFilter, type StateHandlerSpec } from "../handler-spec.ts";

/** Says once that handlers miss members which they would get without the pool. */
export class PoolWarnings {
  readonly #ctx: DispatchContext;
  readonly #reportedStateFilters = new Set<string>();
  #hasReportedEventHandlers = false;

  constructor(ctx: DispatchContext) {
    this.#ctx = ctx;
  }

  /** `changed` are the members of a member event. */
  check({ stateSpec }: Handler, changed: readonly Member[], pool: PoolController): void {
    if (stateSpec === undefined) this.#checkEventHandlers(changed, pool);
    else this.#checkStateHandler(stateSpec, pool);
  }

  #checkEventHandlers(changed: readonly Member[], pool: PoolController): void {
    if (this.#hasReportedEventHandlers) return;
    const { log, self } = this.#ctx;
    const missed = changed.find(({ name, tags }) => name !== self().name && !pool.selects(tags));
    if (missed === undefined) return;
    this.#hasReportedEventHandlers = true;
    log.warn(
      { member: missed.name },
      "event handlers without background: get no events for members that -handler-pool does not select; if a script maintains this member's service too, add its tag value to the selector, as in 'TAG in (A|B)', and filter by that tag in the script",
    );
  }

  #checkStateHandler(spec: StateHandlerSpec, pool: PoolController): void {
    const { filter, script } = spec;
    // A filter without tags asks for whatever the pool has.
    if (spec.tags.size === 0 || this.#reportedStateFilters.has(filter)) return;
    const wanted = listAlive(this.#ctx)?.filter(({ tags }) => matchesStateFilter(spec, tags)) ?? [];
    const [missed] = wanted;
    if (missed === undefined || wanted.some(({ tags }) => pool.selects(tags))) return;
    this.#reportedStateFilters.add(filter);
    this.#ctx.log.warn(
      { filter, script: this.#ctx.journal.nameScript(script), member: missed.name },
      "state handler gets none of its members, because -handler-pool does not select them; add a tag that the selector excludes to its filter",
    );
  }
}
