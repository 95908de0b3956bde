import type { Member } from "../../base/member.js";
import type { WallTime } from "../../observe/chronicle.js";
import { maxListedNodes } from "../../observe/deed.js";
import type { HandlerRun, HandlerState, RunResult } from "../../observe/handler-run.js";
import type { MemberEvent, UserEvent } from "../../serf/events.js";

/** Maximum number of member names stored per run. A rerun only covers the stored names. */
export const maxNames = 1_024;

/**
 * Maximum number of member names stored for a state handler run, because these lists are long and
 * frequent.
 */
export const maxListed = 64;

/**
 * Maximum number of departed members whose full details are stored per run. The others cannot be
 * replayed once they are reaped.
 */
export const maxLost = 64;

/** Larger payloads are not kept for reruns. Serf's default limit for user events is 512 bytes. */
export const maxPayloadBytes = 4_096;

/** What triggered a run. */
export interface RunOrigin extends Pick<HandlerRun, "attempt" | "cause"> {
  /** Whether the run is retried if it fails. */
  readonly again: boolean;
}

/**
 * Identifies a handler. A script used as both an event handler and a state handler counts as two
 * handlers with separate runs.
 */
export type HandlerName = Pick<HandlerState, "script" | "kind">;

/** A configured handler, as tracked by the journal. */
export interface JournalledHandler extends Pick<HandlerState, "script" | "kind" | "filters"> {
  /** Whether the handler receives joins, leaves and failures. */
  readonly hearsAll: boolean;
}

/** The journal's record of one handler run. */
export interface RunRecord
  extends RunOrigin,
    Pick<HandlerRun, "id" | "script" | "filters" | "event" | "count"> {
  /** Names of the members passed to the script, at most {@link maxRecordedNames}. */
  readonly names: readonly string[];
  readonly startedAt: WallTime;
  /**
   * For `member-leave`, `member-failed` and `member-reap`, the full member details, which allow a
   * rerun after the members are reaped. At most {@link maxRecordedDepartures}.
   */
  readonly lost: readonly Member[];
  /**
   * The user event, for reruns. It is kept in memory only, because payloads are never persisted.
   */
  readonly message?: UserEvent | undefined;
  /** The outcome, or undefined while the script is running. */
  readonly end?: RunEnd | undefined;
}

/** The outcome of a finished run. */
export interface RunEnd
  extends Pick<HandlerRun, "tookMillis" | "failure" | "exitStatus" | "output"> {
  readonly result: Exclude<RunResult, "running">;
}

/** The outcome recorded for a run that was in progress when the agent crashed. */
export const interruptedEnd: RunEnd = {
  tookMillis: null,
  result: "interrupted",
  failure: "the agent ended while it ran",
  exitStatus: null,
  output: "",
};

/** Placeholder outcome for a run that is still in progress. */
const noEnd = { ...interruptedEnd, result: "running", failure: null } as const;

/** Converts a journal record to the form that clients receive. */
export function handlerRun(record: RunRecord): HandlerRun {
  const { attempt, cause, count, end = noEnd, event, filters, id, names, script } = record;
  const { exitStatus, failure, output, result, tookMillis } = end;
  const subject = { id, script, filters, event, nodes: names.slice(0, maxListedNodes), count };
  const time = { startedAt: new Date(record.startedAt).toISOString(), tookMillis };
  return { ...subject, ...time, attempt, cause, result, failure, exitStatus, output };
}

export function handlerOf({ event, script }: Pick<RunRecord, "event" | "script">): HandlerName {
  return { script, kind: event === "state" ? "state" : "event" };
}

/**
 * Rebuilds a run's event against the current member list, or returns the reason why it cannot be
 * rerun. A join or update keeps the members that are still alive, with their current data. A leave,
 * failure or reap keeps the members that have not rejoined.
 */
export function onceMore(
  { event: kind, lost, message, names }: RunRecord,
  all: readonly Member[],
): MemberEvent | UserEvent | { readonly refusal: string } {
  if (isPresence(kind)) {
    const wanted = new Set(names);
    const members = all.filter(({ name, status }) => status === "alive" && wanted.has(name));
    if (members.length === 0) return { refusal: "none of its members is alive any more" };
    return { kind, members };
  }
  if (isLoss(kind)) {
    // Fall back to the recorded details for members that have been reaped.
    const known = new Map([...lost, ...all].map((member) => [member.name, member]));
    const named = names.flatMap((name) => known.get(name) ?? []);
    const members = named.filter(({ status }) => status !== "alive");
    return members.length === 0 ? { refusal: "all of its members are back" } : { kind, members };
  }
  if (kind.startsWith("query:")) {
    return { refusal: "it was for a query, which nobody waits for any more" };
  }
  return message ?? { refusal: "the payload of its event is not on record" };
}

/** Whether the event kind reports that members left, failed or were reaped. */
export function isLoss(event: string): event is "member-leave" | "member-failed" | "member-reap" {
  return event === "member-leave" || event === "member-failed" || event === "member-reap";
}

/** Whether the event kind reports members that are alive. */
export function isPresence(event: string): event is "member-join" | "member-update" {
  return event === "member-join" || event === "member-update";
}

/** The replacement text for a redacted secret. */
const mask = "***";

/**
 * A fragment of a secret at the start of truncated text is only redacted if it has at least this
 * many characters.
 */
const harmlessLength = 4;

/**
 * Redacts the agent's keys and tokens from text that is recorded. Scripts do not inherit them, but
 * may read them from the agent's files and print them.
 *
 * If `isTruncated` is set, the start of `text` was cut off and may be the tail of a secret.
 */
export function withoutSecrets(text: string, known: readonly string[], isCut = false): string {
  // Replace the longest first, because one secret may contain another.
  const secrets = known.filter((one) => one !== "").sort((one, other) => other.length - one.length);
  const clean = secrets.reduce((rest, secret) => rest.replaceAll(secret, mask), text);
  if (!isCut) return clean;
  const shown = Math.max(0, ...secrets.map((secret) => tailAtStart(secret, clean)));
  return shown < harmlessLength ? clean : mask + clean.slice(shown);
}

/** Returns the length of the longest proper suffix of `secret` that `text` starts with. */
function tailAtStart(secret: string, text: string): number {
  for (let length = secret.length - 1; length > 0; length -= 1) {
    if (text.startsWith(secret.slice(-length))) return length;
  }
  return 0;
}
