import type { Bytes } from "../../base/units.js";
import { checkApplication } from "../../doctor/application.js";
import type { Finding, FindingList } from "../../doctor/finding.js";
import type { ReachResponse } from "../../observe/reach.js";
import type { ApplicationProblem, ApplicationState } from "../../observe/setup.js";
import { defaultSearchPath } from "../../system/paths.js";
import { encodeText } from "../../wire/text.js";

/** Longer strings are truncated. The limit fits a typical path. */
const maxText = 200;

/** Maximum number of suggested fixes per finding. */
const maxRemedies = 4;

/**
 * Runs the doctor's checks on the supervised application. `portTag` is the value of the member's
 * `port` tag.
 */
export function findingsAbout(state: ApplicationState, portTag: string | undefined) {
  return checkApplication(state, process.env.PATH ?? defaultSearchPath, portTag);
}

/**
 * Encodes the response with as many failed findings, starting at index `skip`, as fit into
 * `maxBytes`. The requester pages through the rest. A finding that does not fit on its own is
 * shortened by dropping its cause, then its remedies.
 */
export function packReport(
  answer: ReachResponse,
  findings: FindingList,
  skip: number,
  room: number,
): Bytes {
  const all = findings.filter(({ result }) => result === "fail").map(briefFault);
  const packed = (faults: readonly ApplicationProblem[]): Bytes =>
    encodeText(JSON.stringify({ ...answer, application: { count: all.length, faults } }));
  const [first, ...rest] = all.slice(skip);
  if (first === undefined) return packed([]);
  const form = formsOf(first).find((one) => packed([one]).length <= room);
  let best = packed(form === undefined ? [] : [form]);
  for (let count = 1; count <= rest.length; count += 1) {
    const bytes = packed([first, ...rest.slice(0, count)]);
    if (bytes.length > room) break;
    best = bytes;
  }
  return best;
}

function briefFault({ about, cause, found, remedy }: Finding): ApplicationProblem {
  return {
    about: briefText(about),
    found: briefText(found),
    cause: cause === null ? null : briefText(cause),
    // Drop long commands instead of truncating them, because a partial command is worse than none.
    remedy: remedy.filter((line) => line.length <= maxText).slice(0, maxRemedies),
  };
}

function briefText(text: string): string {
  return text.length <= maxText ? text : `${text.slice(0, maxText - 1)}…`;
}

/** Returns progressively shorter variants of a finding. */
function formsOf(fault: ApplicationProblem): readonly ApplicationProblem[] {
  const bare = { ...fault, cause: null };
  return [fault, bare, { ...bare, remedy: fault.remedy.slice(0, 1) }, { ...bare, remedy: [] }];
}
