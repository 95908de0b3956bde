import { formatIp, parseIp } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { isNonNegativeInteger, tryParseJsonObject } from "../../base/json/json-object.ts";
import * as json from "../../base/json/json-schema.ts";
import type { LogFields } from "../../base/log.ts";
import { finishedRunResults, runCauseSchema } from "../../observe/handler-run.ts";
import { type HandlerRunOutcome, maxDepartedMembersPerRun, type RunRecord } from "./run-record.ts";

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

const headerLine = json.object({
  gossipdHandlerJournal: json.integerInRange(formatVersion, formatVersion),
  nextId: json.count,
});

const seenLine = json.object({ script: json.string, present: json.strings });

/**
 * Placeholder Serf and memberlist protocol versions for members that are rebuilt. The real
 * ones are not stored, because scripts never receive them.
 */
export const zeroVersions = {
  protocol: { min: 0, max: 0, current: 0 },
  delegate: { min: 0, max: 0, current: 0 },
};

const departedMember = json
  .object({
    name: json.string,
    ip: json.string.transform(parseIp),
    port: json.count,
    status: json.oneOf("left", "failed"),
    tags: json.lenientStringMap,
  })
  .transform(
    ({ ip, port, ...rest }): Member => ({ ...rest, address: { ip, port }, ...zeroVersions }),
  );

const startLine = json.object({
  run: json.count,
  script: json.string,
  filters: json.strings,
  event: json.string,
  names: json.strings,
  count: json.count,
  startedAt: json.dateTime.transform(Date.parse).refine(Number.isFinite),
  attempt: json.count,
  cause: runCauseSchema,
  again: json.boolean.orElse(false),
  lost: json.lenientArray(departedMember, maxDepartedMembersPerRun).withDefault([]),
});

const endLine = json.object({
  ended: json.count,
  tookMillis: json.number.orNull,
  result: json.oneOf(...finishedRunResults),
  failure: json.string.orNull,
  exitStatus: json.number.orNull,
  output: json.string,
});

const journalLine = json.anyOf(
  headerLine.transform(({ nextId }): JournalLine => ({ kind: "head", nextId })),
  startLine.transform(
    ({ run: id, ...run }): JournalLine => ({ kind: "begun", run: { id, ...run } }),
  ),
  endLine.transform(({ ended: id, ...end }): JournalLine => ({ kind: "ended", id, end })),
  seenLine.transform((line): JournalLine => ({ kind: "seen", ...line })),
);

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
export function isNewerJournalFormat(firstLine: string): boolean {
  const version = tryParseJsonObject(firstLine)?.gossipdHandlerJournal;
  return isNonNegativeInteger(version) && version > formatVersion;
}

/** Parses a journal line, or returns undefined if it is invalid. */
export function parseJournalLine(text: string): JournalLine | undefined {
  return journalLine.parseText(text);
}

function serializeMember({ address, name, status, tags }: Member) {
  const { ip, port } = address;
  return { name, ip: formatIp(ip), port, status, tags: Object.fromEntries(tags) };
}
