import { formatIp, parseIp } from "../../base/address.js";
import {
  isNonNegativeInteger,
  isObject,
  isStringArray,
  tryParseJsonObject,
} from "../../base/json-object.js";
import type { LogFields } from "../../base/log.js";
import type { Member } from "../../base/member.js";
import type { HandlerRunTrigger } from "../../observe/handler-run.js";
import { type HandlerRunOutcome, maxDepartedMembersPerRun, type RunRecord } from "./run-record.js";

/** A parsed line of the journal file. */
export type JournalLine =
  /** The header, which is the first line. */
  | { readonly kind: "head"; readonly nextId: number }
  /** The start of a run. `run.names` lists all members passed to the script. */
  | { readonly kind: "begun"; readonly run: RunRecord }
  | { readonly kind: "ended"; readonly id: number; readonly end: HandlerRunOutcome }
  /**
   * The members that a script considered present at the last compaction: it had processed their
   * join and no later departure.
   */
  | { readonly kind: "seen"; readonly script: string; readonly present: readonly string[] };

/**
 * The file format version. Adding lines or fields is compatible. Increment it for changes that an
 * older agent would misinterpret.
 */
const formatVersion = 1;

const runCauses: readonly HandlerRunTrigger[] = ["event", "retry", "rerun", "recovery"];
const runResults: readonly HandlerRunOutcome["result"][] = [
  "ok",
  "failed",
  "timed out",
  "stopped",
  "interrupted",
];

/**
 * Serializes the whole journal. `present` maps each script to the members whose join it has
 * processed and that have not departed since.
 */
export function serializeJournal(
  nextId: number,
  present: ReadonlyMap<string, ReadonlySet<string>>,
  runs: readonly RunRecord[],
): string {
  return [
    formatJsonLine({ gossipdHandlerJournal: formatVersion, nextId }),
    ...Array.from(present, ([script, names]) => formatJsonLine({ script, present: [...names] })),
    ...runs.map(
      (run) => formatRunStartLine(run) + (run.end ? formatRunEndLine(run.id, run.end) : ""),
    ),
  ].join("");
}

export function formatRunStartLine(record: RunRecord): string {
  const { end: _end, message: _message, id, lost, startedAt, ...rest } = record;
  const start = { run: id, startedAt: new Date(startedAt).toISOString(), ...rest };
  return formatJsonLine(lost.length === 0 ? start : { ...start, lost: lost.map(serializeMember) });
}

export function formatRunEndLine(id: number, end: HandlerRunOutcome): string {
  return formatJsonLine({ ended: id, ...end });
}

/**
 * Formats one JSON line. Other programs read the file, so it uses camelCase keys and ISO 8601
 * times.
 */
function formatJsonLine(fields: LogFields): string {
  return `${JSON.stringify(fields)}\n`;
}

/** Whether the header line declares a newer format version than this release can read. */
export function isNewerJournalFormat(headerLine: string): boolean {
  const version = tryParseJsonObject(headerLine)?.gossipdHandlerJournal;
  return isNonNegativeInteger(version) && version > formatVersion;
}

/** Parses a journal line, or returns undefined if it is invalid. */
export function parseJournalLine(text: string): JournalLine | undefined {
  const fields = tryParseJsonObject(text);
  if (fields === undefined) return undefined;
  const { gossipdHandlerJournal: version, nextId, present, script } = fields;
  if (version === formatVersion && isNonNegativeInteger(nextId)) return { kind: "head", nextId };
  if (version !== undefined) return undefined;
  if ("run" in fields) return parseStartLine(fields);
  if ("ended" in fields) return parseEndLine(fields);
  if (typeof script !== "string" || !isStringArray(present)) return undefined;
  return { kind: "seen", script, present };
}

function parseStartLine(fields: LogFields): JournalLine | undefined {
  const { again, attempt, count, event, filters, lost = [], names, run, script } = fields;
  const cause = runCauses.find((candidate) => candidate === fields.cause);
  const startedAt = Date.parse(String(fields.startedAt));
  if (
    !isNonNegativeInteger(run) ||
    !isNonNegativeInteger(attempt) ||
    !isNonNegativeInteger(count) ||
    Number.isNaN(startedAt)
  )
    return;
  if (typeof script !== "string" || typeof event !== "string" || cause === undefined) return;
  if (!isStringArray(names) || !isStringArray(filters) || !Array.isArray(lost)) return;
  const members = lost
    .slice(0, maxDepartedMembersPerRun)
    .flatMap((value) => parseDepartedMember(value) ?? []);
  const base = { id: run, script, filters, event, names, count, startedAt };
  return { kind: "begun", run: { ...base, attempt, cause, again: again === true, lost: members } };
}

function parseEndLine(fields: LogFields): JournalLine | undefined {
  const { ended, exitStatus, failure, output, tookMillis } = fields;
  const result = runResults.find((candidate) => candidate === fields.result);
  if (!isNonNegativeInteger(ended) || result === undefined || typeof output !== "string") return;
  const end = {
    tookMillis: typeof tookMillis === "number" ? tookMillis : null,
    result,
    failure: typeof failure === "string" ? failure : null,
    exitStatus: typeof exitStatus === "number" ? exitStatus : null,
    output,
  };
  return { kind: "ended", id: ended, end };
}

function serializeMember({ address, name, status, tags }: Member) {
  const { ip, port } = address;
  return { name, ip: formatIp(ip), port, status, tags: Object.fromEntries(tags) };
}

function parseDepartedMember(value: unknown): Member | undefined {
  if (!isObject(value)) return undefined;
  const { ip, name, port, status, tags } = value;
  if (typeof name !== "string" || typeof ip !== "string" || !isNonNegativeInteger(port))
    return undefined;
  if (status !== "left" && status !== "failed") return undefined;
  const bytes = parseIp(ip);
  if (bytes === undefined || typeof tags !== "object" || tags === null) return undefined;
  const pairs = Object.entries(tags).filter(
    (pair): pair is [string, string] => typeof pair[1] === "string",
  );
  return { name, address: { ip: bytes, port }, tags: new Map(pairs), status, ...zeroVersions };
}

/**
 * Placeholder Serf and memberlist protocol versions for members read from the journal. The real
 * ones are not stored, because scripts never receive them.
 */
const zeroVersions = {
  protocol: { min: 0, max: 0, current: 0 },
  delegate: { min: 0, max: 0, current: 0 },
};
