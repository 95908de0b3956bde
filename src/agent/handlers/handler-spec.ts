import { OperatorError } from "../../base/errors.js";
import type { Member, SerfEvent } from "../../serf/events.js";

/** Which events one filter lets pass. */
export interface EventFilter {
  readonly kind: SerfEvent["kind"] | "*";
  /** The one user event or query meant; empty means any. Always empty for the other kinds. */
  readonly name: string;
}

/** One handler: a filter and the command line that is run for what passes it. */
export interface HandlerSpec {
  readonly filter: EventFilter;
  /** A command line for the shell. */
  readonly script: string;
  /** A run that failed is repeated. */
  readonly retry?: true;
}

/** What stands before the filters of handlers that run again if they fail; no filter of Serf begins so. */
const retryMark = "retry:";

/**
 * The handlers of one `-event-handler`: `[[retry:]FILTER{,FILTER}=]SCRIPT`, split at the first `=`. Each
 * filter makes a handler of its own, as in Serf: a filter given twice runs the script twice. Throws
 * OperatorError with Serf's words on a filter that does not exist.
 */
export function parseHandlerSpec(text: string): HandlerSpec[] {
  const split = text.indexOf("=");
  const script = text.slice(split + 1);
  if (split < 0) return [{ filter: everything, script }];
  const head = text.slice(0, split);
  const retries = head.startsWith(retryMark);
  const filters = parseFilters(retries ? head.slice(retryMark.length) : head, (filter) => {
    throw new OperatorError(
      `Invalid event script: Event '${formatFilter(filter)}' invoking '${script}'`,
    );
  });
  return filters.map((filter) => (retries ? { filter, script, retry: true } : { filter, script }));
}

/** The filters of an event stream. Throws OperatorError("Invalid event filter"). */
export function parseStreamFilters(text: string): EventFilter[] {
  return parseFilters(text, () => {
    throw new OperatorError("Invalid event filter");
  });
}

/** `member-join`, `user`, `user:deploy`, `*`. */
export function formatFilter(filter: { readonly kind: string; readonly name: string }): string {
  return filter.name === "" ? filter.kind : `${filter.kind}:${filter.name}`;
}

/** True if the filter lets the event pass. Names are compared exactly. */
export function passes(filter: EventFilter, event: SerfEvent): boolean {
  if (filter.kind === "*") return true;
  if (filter.kind !== event.kind) return false;
  return filter.name === "" || ("name" in event && filter.name === event.name);
}

const everything: EventFilter = { kind: "*", name: "" };

const kinds: ReadonlySet<string> = new Set<EventFilter["kind"]>([
  "*",
  "member-join",
  "member-leave",
  "member-failed",
  "member-update",
  "member-reap",
  "user",
  "query",
]);

function parseFilters(
  text: string,
  refuse: (filter: { readonly kind: string; readonly name: string }) => never,
): EventFilter[] {
  if (text === "") return [everything];
  return text.split(",").map((part) => {
    const named = /^(user|query):(.*)$/s.exec(part);
    const filter =
      named === null
        ? { kind: part, name: "" }
        : { kind: named[1] as string, name: named[2] ?? "" };
    return isEventFilter(filter) ? filter : refuse(filter);
  });
}

function isEventFilter(filter: {
  readonly kind: string;
  readonly name: string;
}): filter is EventFilter {
  return kinds.has(filter.kind);
}

/**
 * A handler that is told no events: whenever the list of those who are alive and match is another one,
 * it is told the whole of it. Nothing of the kind is in Serf.
 */
export interface StateHandlerSpec {
  /** As it was written, without the script: `state:role=web`. */
  readonly filter: string;
  /** All of them must be equal; none: every member. */
  readonly tags: ReadonlyMap<string, string>;
  /** The list comes as JSON instead of Serf's columns. */
  readonly json: boolean;
  /** A command line for the shell. */
  readonly script: string;
}

const form = "state[+json][:TAG=VALUE{,TAG=VALUE}]=SCRIPT";

/**
 * The handler of an `-event-handler` that begins with `state=`, `state:` or either with `+json`;
 * undefined if it begins with something else. A value ends at a comma or at an equals sign, after
 * which comes the script. Throws {@link OperatorError} if there is no script, or a tag without a value.
 */
export function parseStateSpec(text: string): StateHandlerSpec | undefined {
  const [head, format, mark] = /^state(\+json)?([:=])/.exec(text) ?? [];
  if (head === undefined) return undefined;
  const json = format !== undefined;
  const rest = text.slice(head.length);
  if (mark === "=") {
    if (rest.trim() === "") throw refused(text);
    return { filter: head.slice(0, -1), tags: new Map(), json, script: rest };
  }
  const tags = new Map<string, string>();
  let at = 0;
  for (;;) {
    const [term, key, value, end] = /^([^=,]+)=([^=,]*)([=,])/.exec(rest.slice(at)) ?? [];
    if (term === undefined || key === undefined || value === undefined) throw refused(text);
    if (tags.has(key)) throw refused(text);
    tags.set(key, value);
    at += term.length;
    if (end === "=") break;
  }
  const script = rest.slice(at);
  if (script.trim() === "") throw refused(text);
  return { filter: head + rest.slice(0, at - 1), tags, json, script };
}

/** The members that a handler is told of, in the order in which they were given. */
export function stateOf(
  { tags }: Pick<StateHandlerSpec, "tags">,
  members: readonly Member[],
): readonly Member[] {
  return members.filter(
    (member) =>
      member.status === "alive" &&
      [...tags].every(([key, value]) => member.tags.get(key) === value),
  );
}

function refused(text: string): OperatorError {
  return new OperatorError(`Invalid event script: '${text}' is not of the form ${form}`);
}

/** A handler of events, or one of the state that they lead to. */
export type AnyHandlerSpec = HandlerSpec | StateHandlerSpec;

/** The handlers of one `-event-handler`. Throws OperatorError if it cannot be read. */
export function parseHandler(text: string): AnyHandlerSpec[] {
  if (/^retry:state(\+json)?[:=]/.test(text)) {
    throw new OperatorError(
      `Invalid event script: '${text}': a state handler always runs again until it succeeds, leave retry: out`,
    );
  }
  const state = parseStateSpec(text);
  return state === undefined ? parseHandlerSpec(text) : [state];
}

export function isStateSpec(spec: AnyHandlerSpec): spec is StateHandlerSpec {
  return "tags" in spec;
}

export function isEventSpec(spec: AnyHandlerSpec): spec is HandlerSpec {
  return !isStateSpec(spec);
}

/** Under which `info` lists its script: `member-join:`, `user:deploy`, `state:role=web`, `retry:member-join:`. */
export function handlerKey(spec: AnyHandlerSpec): string {
  if (isStateSpec(spec)) return spec.tags.size === 0 ? `${spec.filter}:` : spec.filter;
  const { filter } = spec;
  const key = filter.name === "" ? `${filter.kind}:` : formatFilter(filter);
  return spec.retry === true ? `retry:${key}` : key;
}

/** A script as it is configured, with all its filters. */
export interface ConfiguredScript {
  readonly script: string;
  readonly kind: "event" | "state";
  readonly filters: readonly string[];
  readonly retries: boolean;
  /** It hears of joins, leaves and failures, so that it can know who is here. */
  readonly hearsAll: boolean;
}

/** Each script once, in the order of the configuration; one that is told both events and lists is there twice. */
export function configuredScripts(specs: readonly AnyHandlerSpec[]): readonly ConfiguredScript[] {
  const groups = new Map<string, AnyHandlerSpec[]>();
  for (const spec of specs) {
    const key = `${isStateSpec(spec)} ${spec.script}`;
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [spec]);
    else group.push(spec);
  }
  return [...groups.values()].map(configuredScript);
}

function configuredScript(specs: readonly AnyHandlerSpec[]): ConfiguredScript {
  const { script } = specs[0] as AnyHandlerSpec;
  const filters = [...new Set(specs.map(filterText))];
  const kind = specs.some(isStateSpec) ? "state" : "event";
  return {
    script,
    kind,
    filters,
    retries: specs.some((spec) => isStateSpec(spec) || spec.retry === true),
    hearsAll: hearsAll(specs.filter(isEventSpec).map(({ filter }) => filter)),
  };
}

/** Whether all of a member's coming and going passes these filters. */
export function hearsAll(filters: readonly EventFilter[]): boolean {
  const hears = (event: string): boolean => filters.some(({ kind }) => kind === event);
  return hears("*") || ["member-join", "member-leave", "member-failed"].every(hears);
}

function filterText(spec: AnyHandlerSpec): string {
  if (isStateSpec(spec)) return spec.filter;
  return spec.retry === true ? `retry:${formatFilter(spec.filter)}` : formatFilter(spec.filter);
}
