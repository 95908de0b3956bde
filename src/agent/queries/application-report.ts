import type { Bytes } from "../../base/units.js";
import { examineApplication } from "../../doctor/application.js";
import type { Finding, Found } from "../../doctor/finding.js";
import type { ReachAnswer } from "../../observe/reach.js";
import type { ApplicationFault, ApplicationState } from "../../observe/setup.js";
import { defaultPath } from "../../system/paths.js";
import { encodeText } from "../../wire/text.js";

/** Longer texts are cut: a path of the usual length has room. */
const maxText = 200;

/** No operator types more lines of remedy. */
const maxRemedies = 4;

/** What the doctor finds of the agent's application. `portTag` is the member's tag `port`. */
export function findingsAbout(state: ApplicationState, portTag: string | undefined) {
  return examineApplication(state, process.env.PATH ?? defaultPath, portTag);
}

/**
 * The answer with as many faults from `skip` on as fit into `room` bytes: the member that asks comes back for the
 * rest. A fault that is too long even alone loses its cause first, then its remedies.
 */
export function packReport(
  answer: ReachAnswer,
  findings: Found,
  skip: number,
  room: number,
): Bytes {
  const all = findings.filter(({ result }) => result === "fail").map(briefFault);
  const packed = (faults: readonly ApplicationFault[]): Bytes =>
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

function briefFault({ about, cause, found, remedy }: Finding): ApplicationFault {
  return {
    about: briefText(about),
    found: briefText(found),
    cause: cause === null ? null : briefText(cause),
    // Half a command is worse than none.
    remedy: remedy.filter((line) => line.length <= maxText).slice(0, maxRemedies),
  };
}

function briefText(text: string): string {
  return text.length <= maxText ? text : `${text.slice(0, maxText - 1)}…`;
}

/** The same fault, each time told in fewer words. */
function formsOf(fault: ApplicationFault): readonly ApplicationFault[] {
  const bare = { ...fault, cause: null };
  return [fault, bare, { ...bare, remedy: fault.remedy.slice(0, 1) }, { ...bare, remedy: [] }];
}
