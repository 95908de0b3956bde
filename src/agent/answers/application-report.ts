import type { Bytes } from "../../base/units.js";
import { examineApplication, readPortTag } from "../../doctor/application.js";
import type { Finding } from "../../doctor/finding.js";
import type { ApplicationFault, ApplicationReport, ApplicationState } from "../../observe/setup.js";
import { defaultPath } from "../../system/paths.js";
import { encodeText } from "../../wire/text.js";

/** Longer texts are cut: a path of the usual length has room. */
const maxText = 200;

/** No operator types more lines of remedy. */
const maxRemedies = 4;

/** What the doctor finds of the agent's application. `port` is the member's tag of that name. */
export function findingsAbout(state: ApplicationState, port: string | undefined) {
  const path = process.env.PATH ?? defaultPath;
  return examineApplication({ state, path, portTag: readPortTag(port) });
}

/**
 * As many faults from `skip` on as `pack` makes an answer of `room` bytes of: others ask again for the
 * rest. One that is too long even alone comes without its cause, then without what else can be missed.
 */
export function packReport(
  findings: readonly Finding[],
  skip: number,
  room: number,
  pack: (report: ApplicationReport) => unknown,
): Bytes {
  const all = findings.filter(({ result }) => result === "fail").map(shortened);
  const packed = (faults: readonly ApplicationFault[]): Bytes =>
    encodeText(JSON.stringify(pack({ count: all.length, faults })));
  const [first, ...rest] = all.slice(skip);
  if (first === undefined) return packed([]);
  const form = formsOf(first).find((one) => packed([one]).length <= room);
  let best = packed(form === undefined ? [] : [form]);
  const taken = [first];
  for (const fault of rest) {
    taken.push(fault);
    const bytes = packed(taken);
    if (bytes.length > room) break;
    best = bytes;
  }
  return best;
}

function shortened({ about, cause, found, remedy }: Finding): ApplicationFault {
  return {
    about: cut(about),
    found: cut(found),
    cause: cause === null ? null : cut(cause),
    // Half a command is worse than none.
    remedy: remedy.filter((line) => line.length <= maxText).slice(0, maxRemedies),
  };
}

function cut(text: string): string {
  return text.length <= maxText ? text : `${text.slice(0, maxText - 1)}…`;
}

/** The same fault, each time told in fewer words. */
function formsOf(fault: ApplicationFault): readonly ApplicationFault[] {
  const { remedy } = fault;
  return [
    fault,
    { ...fault, cause: null },
    { ...fault, cause: null, remedy: remedy.slice(0, 1) },
    { ...fault, cause: null, remedy: [] },
  ];
}
