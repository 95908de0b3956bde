import { groupBy } from "../../base/collections.js";
import type { Handler, Source } from "./delivery.js";
import {
  type AnyHandlerSpec,
  type EventLabel,
  isEventHandlerSpec,
  isStateHandlerSpec,
  listConfiguredScripts,
  matchesEventFilter,
  matchesJoinLeaveAndFailedEvents,
} from "./handler-spec.js";

/** The configured handlers and their groups. */
export class HandlerSet {
  specs: readonly AnyHandlerSpec[] = [];
  /** In configuration order. */
  list: readonly Handler[] = [];
  #byKey: ReadonlyMap<string, Handler> = new Map();
  #edit: ReturnType<typeof findEditedScript>;

  /** `selectSource` receives the event handlers of one script, or one state handler. */
  replace(specs: typeof this.specs, selectSource: (specs: typeof this.specs) => Source): void {
    const byKey = new Map<string, Handler>();
    const getName = (it: AnyHandlerSpec) => `${isStateHandlerSpec(it) && it.filter}=${it.script}`;
    for (const [name, own] of groupBy(specs, getName)) {
      const source = selectSource(own);
      const filters = own.filter(isEventHandlerSpec).map(({ filter }) => filter);
      // Scripts that each take only some member events undo each other's work, so they share a lock.
      const takesChanges = filters.some(({ kind }) => kind.startsWith("member-"));
      const group = takesChanges && !matchesJoinLeaveAndFailedEvents(filters) ? "partial" : name;
      // As in Serf, a duplicate filter runs a script twice. A state handler gains nothing from that.
      for (const [position, spec] of own.slice(0, filters.length || 1).entries()) {
        const key = JSON.stringify([name, source.isPool, filters, position]);
        const settings = { group, index: specs.indexOf(spec), retries: "retry" in spec };
        byKey.set(key, Object.assign(this.#byKey.get(key) ?? describe(spec, source), settings));
      }
    }
    this.#edit = findEditedScript(this.specs, specs);
    this.specs = specs;
    this.list = [...byKey.values()].sort((a, b) => a.index - b.index);
    for (const [key, handler] of this.#byKey) {
      handler.isRemoved = !byKey.has(key);
      // A script that is still running keeps the lock that its successor needs.
      handler.group = this.listSuccessors(handler)[0]?.group ?? handler.group;
    }
    this.#byKey = byKey;
  }

  /** Returns the handlers that take over the queue of one that the last reload has removed. */
  listSuccessors({ script, state }: Handler): readonly Handler[] {
    const successor = script === this.#edit?.from ? this.#edit.to : script;
    return this.list.filter((it) => !state && !it.state && it.script === successor);
  }

  /** Returns the handlers of one source, by group. */
  listGroups(source: Source): readonly (readonly [Handler, ...Handler[]])[] {
    const own = this.list.filter((handler) => handler.source === source);
    return [...groupBy(own, ({ group }) => group).values()];
  }

  /** Returns the handlers of a group that take an event. */
  listTakers(group: string, kind: EventLabel["kind"]): readonly Handler[] {
    return this.list.filter((handler) => handler.group === group && handler.takes({ kind }));
  }
}

function describe(spec: AnyHandlerSpec, source: Source) {
  const state = isStateHandlerSpec(spec) ? spec : undefined;
  const takes = (event: EventLabel): boolean =>
    isStateHandlerSpec(spec)
      ? event.kind.startsWith("member-")
      : matchesEventFilter(spec.filter, event);
  return { script: spec.script, state, source, takes };
}

/**
 * Recognises a reload that replaces exactly one script with another for the same events. As in Serf,
 * the new script then receives the backlog. With more changes, a guess could give a script events
 * that it has already handled.
 */
function findEditedScript(before: readonly AnyHandlerSpec[], after: typeof before) {
  const subtract = (specs: typeof before, others: typeof before) =>
    listConfiguredScripts(
      specs.filter(
        (it) => isEventHandlerSpec(it) && others.every(({ script }) => script !== it.script),
      ),
    );
  const [[from, ...removed], [to, ...added]] = [subtract(before, after), subtract(after, before)];
  if (from === undefined || to === undefined || removed.length + added.length > 0) return undefined;
  return `${from.filters}` === `${to.filters}` ? { from: from.script, to: to.script } : undefined;
}
