import { groupBy } from "../../base/collections.js";
import { OperatorError } from "../../base/errors.js";
import { memberEvents } from "../../base/member.js";
import type { HandlerState } from "../../observe/handler-run.js";
import type { SerfEvent } from "../../serf/events.js";
import type { JournalledHandler } from "../journal/run-record.js";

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
  const filters = parseFilters(
    retries ? head.slice(retryMark.length) : head,
    (filter) => `Invalid event script: Event '${filter}' invoking '${script}'`,
  );
  return filters.map((filter) => (retries ? { filter, script, retry: true } : { filter, script }));
}

/** The filters of an event stream. Throws OperatorError("Invalid event filter"). */
export function parseStreamFilters(text: string): EventFilter[] {
  return parseFilters(text, () => "Invalid event filter");
}

/** `member-join`, `user`, `user:deploy`, `*`. */
export function formatFilter(filter: EventFilter): string {
  return filter.name === "" ? filter.kind : `${filter.kind}:${filter.name}`;
}

/** True if the filter lets the event pass. Names are compared exactly. */
export function passes(filter: EventFilter, event: SerfEvent): boolean {
  if (filter.kind === "*") return true;
  if (filter.kind !== event.kind) return false;
  return filter.name === "" || ("name" in event && filter.name === event.name);
}

const everything: EventFilter = { kind: "*", name: "" };

const kinds: readonly EventFilter["kind"][] = ["*", ...memberEvents, "user", "query"];

function parseFilters(text: string, refusalOf: (filter: string) => string): EventFilter[] {
  if (text === "") return [everything];
  return text.split(",").map((part) => {
    const [, written = part, name = ""] = /^(user|query):(.*)$/s.exec(part) ?? [];
    const kind = kinds.find((one) => one === written);
    if (kind === undefined) throw new OperatorError(refusalOf(part));
    return { kind, name };
  });
}

/**
 * A handler that is told no events: whenever the list of living members that match changes,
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
const term = "[^=,]+=[^=,]*";
const termsAndScript = new RegExp(`^(?::(${term}(?:,${term})*))?=(.*)$`, "s");

/**
 * The handler of an `-event-handler` that begins with `state=`, `state:` or either with `+json`;
 * undefined if it begins with something else. A value ends at a comma or at an equals sign, after
 * which comes the script. Throws {@link OperatorError} if there is no script, or a tag without a value.
 */
export function parseStateSpec(text: string): StateHandlerSpec | undefined {
  const [head, format] = /^state(\+json)?(?=[:=])/.exec(text) ?? [];
  if (head === undefined) return undefined;
  const [, terms, script = ""] = termsAndScript.exec(text.slice(head.length)) ?? [];
  const pairs = terms?.split(",").map((one) => one.split("=")) ?? [];
  const tags = new Map(pairs.map(([tag = "", value = ""]) => [tag, value]));
  if (script.trim() === "" || tags.size < pairs.length) {
    throw new OperatorError(`Invalid event script: '${text}' is not of the form ${form}`);
  }
  return { filter: text.slice(0, -script.length - 1), tags, json: format !== undefined, script };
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

/** The scripts by their filter, as `info` lists them; those of one filter are joined by a comma. */
export function scriptsByFilter(specs: readonly AnyHandlerSpec[]): ReadonlyMap<string, string> {
  const joined = (group: AnyHandlerSpec[]): string => group.map(({ script }) => script).join(", ");
  return new Map(Array.from(groupBy(specs, handlerKey), ([key, group]) => [key, joined(group)]));
}

/** `member-join:`, `user:deploy`, `state:role=web`, `retry:member-join:`. */
export function handlerKey(spec: AnyHandlerSpec): string {
  const isBare = isStateSpec(spec) ? spec.tags.size === 0 : spec.filter.name === "";
  return isBare ? `${filterText(spec)}:` : filterText(spec);
}

/** A script as it is configured, with all its filters. */
export type ConfiguredScript = JournalledHandler & Pick<HandlerState, "retries">;

/** Each script once, in the order of the configuration; one that is told both events and lists is there twice. */
export function configuredScripts(specs: readonly AnyHandlerSpec[]): readonly ConfiguredScript[] {
  const groups = groupBy(specs, (spec) => `${isStateSpec(spec)} ${spec.script}`);
  return Array.from(groups.values(), (group) => ({
    script: group[0].script,
    kind: group.some(isStateSpec) ? "state" : "event",
    filters: [...new Set(group.map(filterText))],
    retries: group.some((spec) => isStateSpec(spec) || spec.retry === true),
    hearsAll: hearsAll(group.filter(isEventSpec).map(({ filter }) => filter)),
  }));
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
