import type { Member } from "../../base/member.js";
import type { WallTime } from "../../observe/chronicle.js";
import { maxNamed } from "../../observe/deed.js";
import type { HandlerRun, HandlerState, RunResult } from "../../observe/handler-run.js";
import type { MemberEvent, UserEvent } from "../../serf/events.js";

/** Names that are kept of one run; a run for more can be run again for the first ones only. */
export const maxNames = 1_024;

/** Names that are kept of a run that is told a list of members: that is long, and told often. */
export const maxListed = 64;

/** Members of a loss of which all is kept that a script is told; those beyond cannot be told again once forgotten. */
export const maxLost = 64;

/** A longer payload is not kept to be told again; Serf's own limit for user events is 512 bytes. */
export const maxPayloadBytes = 4_096;

/** How a run came to be. */
export interface RunOrigin extends Pick<HandlerRun, "attempt" | "cause"> {
  /** True if it is repeated when it fails. */
  readonly again: boolean;
}

/** A script that is told events and lists of members is two handlers, each with runs of its own. */
export type HandlerName = Pick<HandlerState, "script" | "kind">;

/** One script as it is configured. */
export interface JournalledHandler extends Pick<HandlerState, "script" | "kind" | "filters"> {
  /** It hears of joins, leaves and failures. */
  readonly hearsAll: boolean;
}

/** What the journal knows of one run. */
export interface RunRecord
  extends RunOrigin,
    Pick<HandlerRun, "id" | "script" | "filters" | "event" | "count"> {
  /** At most {@link maxNames}. */
  readonly names: readonly string[];
  readonly startedAt: WallTime;
  /** For `member-leave`, `member-failed` and `member-reap`: members that are gone may be forgotten. At most {@link maxLost}. */
  readonly lost: readonly Member[];
  /** Kept in memory alone, for payloads are on no record. */
  readonly message?: UserEvent | undefined;
  /** Undefined while it runs. */
  readonly end?: RunEnd | undefined;
}

/** How a run ended. */
export interface RunEnd
  extends Pick<HandlerRun, "tookMillis" | "failure" | "exitStatus" | "output"> {
  readonly result: Exclude<RunResult, "running">;
}

/** The end of a run whose agent ended without a word. */
export const interruptedEnd: RunEnd = {
  tookMillis: null,
  result: "interrupted",
  failure: "the agent ended while it ran",
  exitStatus: null,
  output: "",
};

/** What stands for the end of a run that is under way. */
const noEnd = { ...interruptedEnd, result: "running", failure: null } as const;

/** A run as clients are told of it. */
export function handlerRun(record: RunRecord): HandlerRun {
  const { attempt, cause, count, end = noEnd, event, filters, id, names, script } = record;
  const { exitStatus, failure, output, result, tookMillis } = end;
  const subject = { id, script, filters, event, nodes: names.slice(0, maxNamed), count };
  const time = { startedAt: new Date(record.startedAt).toISOString(), tookMillis };
  return { ...subject, ...time, attempt, cause, result, failure, exitStatus, output };
}

export function handlerOf({ event, script }: Pick<RunRecord, "event" | "script">): HandlerName {
  return { script, kind: event === "state" ? "state" : "event" };
}

/**
 * What a run was for, as it is now, or why a script cannot be told of it again. Of a join or an update the
 * living members remain, with their data as it is; of a loss those that are not back. `all`: as they are now.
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
    // A member that is forgotten is told of as it was.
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

/** True if such an event tells that members are gone. */
export function isLoss(event: string): event is "member-leave" | "member-failed" | "member-reap" {
  return event === "member-leave" || event === "member-failed" || event === "member-reap";
}

/** True if such an event tells of members that are here. */
export function isPresence(event: string): event is "member-join" | "member-update" {
  return event === "member-join" || event === "member-update";
}

/** What stands in the place of a secret. */
const mask = "***";

/** Of a secret that the beginning of a cut text shows, fewer characters of its end are let pass. */
const harmlessLength = 4;

/**
 * Takes the agent's own keys and tokens out of what goes on record. A script does not inherit them, but it
 * may read the agent's files, and what it writes is kept.
 * `isCut`: something before `text` was left out, and a secret may have begun there.
 */
export function withoutSecrets(text: string, known: readonly string[], isCut = false): string {
  // The longest first: one may be a part of another.
  const secrets = known.filter((one) => one !== "").sort((one, other) => other.length - one.length);
  const clean = secrets.reduce((rest, secret) => rest.replaceAll(secret, mask), text);
  if (!isCut) return clean;
  const shown = Math.max(0, ...secrets.map((secret) => tailAtStart(secret, clean)));
  return shown < harmlessLength ? clean : mask + clean.slice(shown);
}

/** How long an end of `secret` is with which `text` begins. */
function tailAtStart(secret: string, text: string): number {
  for (let length = secret.length - 1; length > 0; length -= 1) {
    if (text.startsWith(secret.slice(-length))) return length;
  }
  return 0;
}
