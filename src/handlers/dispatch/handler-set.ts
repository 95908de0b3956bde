import { groupBy } from "../../base/collections.ts";
import { type Handler, type HandlerGroup, isStateHandler } from "./handler.ts";
import {
  type AnyHandlerSpec,
  type ConfiguredScript,
  type EventFilter,
  type EventLabel,
  isBackgroundSpec,
  isEventHandlerSpec,
  isStateHandlerSpec,
  listConfiguredScripts,
  matchesEventFilter,
  matchesJoinLeaveAndFailedEvents,
} from "./handler-spec.ts";

type MutableHandler = { -readonly [Field in keyof Handler]: Handler[Field] };

/** A command that a reload has replaced with another. */
interface ScriptEdit {
  readonly from: string;
  readonly to: string;
}

/** The group of all scripts that take only some member events. */
const sharedGroup = "partial";

/** The configured handlers and their groups. */
export class HandlerSet {
  specs: readonly AnyHandlerSpec[] = [];
  /** In configuration order. */
  list: readonly Handler[] = [];
  /** The key has everything that a reload must leave unchanged for the handler to be kept. */
  #byKey: ReadonlyMap<string, MutableHandler> = new Map();
  #lastEdit: ScriptEdit | undefined;

  /** A script follows the pool with all of its filters if the pool serves one of them. */
  replace(
    specs: readonly AnyHandlerSpec[],
    isServedByPool: (spec: AnyHandlerSpec) => boolean,
  ): void {
    const previous = this.#byKey;
    const previousList = this.list;
    const current = new Map<string, MutableHandler>();
    for (const [scriptId, scriptSpecs] of groupBy(specs, getScriptId)) {
      const followsPool = scriptSpecs.some(isServedByPool);
      const filters = scriptSpecs.filter(isEventHandlerSpec).map(({ filter }) => filter);
      // As in Serf, a duplicate filter runs a script twice. A state handler gains nothing from that.
      const used = isStateHandlerSpec(scriptSpecs[0]) ? [scriptSpecs[0]] : scriptSpecs;
      for (const [position, spec] of used.entries()) {
        const key = JSON.stringify([scriptId, followsPool, filters, position]);
        const handler = previous.get(key) ?? createHandler(spec, filters, followsPool);
        handler.index = specs.indexOf(spec);
        handler.hasRetryPrefix = isEventHandlerSpec(spec) && spec.retry === true;
        current.set(key, handler);
      }
    }
    this.#lastEdit = findEditedScript(this.specs, specs);
    this.#byKey = current;
    this.specs = specs;
    this.list = [...current.values()].sort((a, b) => a.index - b.index);

    for (const [key, handler] of previous) {
      if (current.has(key)) continue;
      handler.isRemoved = true;
      // A script that is still running keeps the lock that its successor needs.
      handler.group = this.listSuccessors(handler)[0]?.group ?? handler.group;
      // It also stays ahead of the handlers that were listed after it, which wait for that run.
      const [next] = previousList
        .slice(previousList.indexOf(handler))
        .flatMap((old) => (this.list.includes(old) ? old : this.listSuccessors(old)));
      handler.index = (next?.index ?? specs.length) - 0.5;
    }
  }

  /** Returns the handlers that take over the queue of one that the last reload has removed. */
  listSuccessors(removed: Handler): readonly Handler[] {
    if (isStateHandler(removed)) return [];
    const script = removed.script === this.#lastEdit?.from ? this.#lastEdit.to : removed.script;
    return this.list.filter((handler) => !isStateHandler(handler) && handler.script === script);
  }

  listGroups(): readonly HandlerGroup[] {
    return [...groupBy(this.list, ({ group }) => group).values()];
  }

  /** Returns the handlers of a group that take an event. */
  listTakers(group: string, kind: EventLabel["kind"]): readonly Handler[] {
    return this.list.filter((handler) => handler.group === group && handler.takes({ kind }));
  }
}

function getScriptId(spec: AnyHandlerSpec): string {
  if (isStateHandlerSpec(spec)) return `${spec.filter}=${spec.script}`;
  return `${spec.background ? "background" : "event"}=${spec.script}`;
}

/** `filters` are all event filters of the script. The caller sets what a reload can change. */
function createHandler(
  spec: AnyHandlerSpec,
  filters: readonly EventFilter[],
  followsPool: boolean,
): MutableHandler {
  // A script that lacks joins, leaves or failures probably shares its file with one that has them,
  // so all such scripts share a lock. Any other script is a group of its own.
  const takesChanges = filters.some(({ kind }) => kind.startsWith("member-"));
  const isPartial = takesChanges && !matchesJoinLeaveAndFailedEvents(filters);
  const isBackground = isBackgroundSpec(spec);
  return {
    script: spec.script,
    scriptId: getScriptId(spec),
    scriptTakesJoins:
      isStateHandlerSpec(spec) ||
      filters.some((filter) => matchesEventFilter(filter, { kind: "member-join" })),
    stateSpec: isStateHandlerSpec(spec) ? spec : undefined,
    followsPool,
    isBackground,
    takes: (event) =>
      isStateHandlerSpec(spec)
        ? event.kind.startsWith("member-")
        : matchesEventFilter(spec.filter, event),
    group: isPartial && !isBackground ? sharedGroup : getScriptId(spec),
    index: 0,
    hasRetryPrefix: false,
    isRemoved: false,
  };
}

/**
 * Recognises a reload that replaces exactly one script with another for the same events. As in Serf,
 * the new script then receives the backlog. With more changes, a guess could give a script events
 * that it has already handled.
 */
function findEditedScript(
  before: readonly AnyHandlerSpec[],
  after: readonly AnyHandlerSpec[],
): ScriptEdit | undefined {
  const removed = findOnlyExtraScript(before, after);
  const added = findOnlyExtraScript(after, before);
  if (removed === undefined || added === undefined) return undefined;
  const hasSameFilters = removed.filters.join() === added.filters.join();
  return hasSameFilters ? { from: removed.script, to: added.script } : undefined;
}

/** Returns the event script of `specs` that `others` lacks, if there is exactly one. */
function findOnlyExtraScript(
  specs: readonly AnyHandlerSpec[],
  others: readonly AnyHandlerSpec[],
): ConfiguredScript | undefined {
  const otherScripts = new Set(others.map(({ script }) => script));
  const extraSpecs = specs
    .filter(isEventHandlerSpec)
    .filter(({ script }) => !otherScripts.has(script));
  const extra = listConfiguredScripts(extraSpecs);
  return extra.length === 1 ? extra[0] : undefined;
}
