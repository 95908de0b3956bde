import { existsSync } from "node:fs";
import { constants as system } from "node:os";
import { systemFault } from "../base/system-texts.js";
import { findInPath, kindOfPath, placesOf } from "../system/paths.js";
import type { Environment } from "../system/process-group.js";

/** How an application ended, or why it never began. */
export type Ending =
  | { readonly kind: "exited"; readonly status: number }
  | { readonly kind: "signalled"; readonly signal: NodeJS.Signals }
  /** By a person, who typed ctrl-C at its terminal. */
  | { readonly kind: "interrupted"; readonly status: number }
  | { readonly kind: "not started"; readonly status: 126 | 127; readonly reason: string };

/** The status that a shell would have of it: 128 and the signal's number for one that was ended by a signal. */
export function statusOf(ending: Ending): number {
  return ending.kind === "signalled" ? 128 + system.signals[ending.signal] : ending.status;
}

/** As it stands in the log. */
export function endingText(ending: Ending): string {
  switch (ending.kind) {
    case "exited":
      return `exit status ${ending.status}`;
    case "signalled":
      return `ended by ${ending.signal}`;
    case "interrupted":
      return "interrupted at the terminal";
    case "not started":
      return ending.reason;
  }
}

/** Why `program` could not be started, with a shell's status: 127 if there is none, 126 if it is none. */
export function notStarted(program: string, environment: Environment, thrown: unknown): Ending {
  const { code = "" } = thrown as NodeJS.ErrnoException;
  const found = placesOf(program, environment.PATH).find((path) => existsSync(path));
  const because = (status: 126 | 127, reason: string): Ending => ({
    kind: "not started",
    status,
    reason: `${JSON.stringify(program)}: ${reason}`,
  });
  if (code === "ENOENT" && found === undefined) {
    const where = program.includes("/") ? "no such file" : "no such program in PATH";
    return because(127, where);
  }
  // The system says the same of a program whose interpreter or loader is missing.
  if (code === "ENOENT") return because(126, `the interpreter that ${found} needs is missing`);
  if (code === "EACCES" && found !== undefined && kindOfPath(found) === "folder") {
    return because(126, "is a directory");
  }
  if (code === "EACCES") return because(126, "permission denied: it is not executable for us");
  return because(126, systemFault(thrown));
}

/** Whether there is such a program, and we may run it. */
export function isRunnable(program: string, environment: Environment): boolean {
  return findInPath(program, environment.PATH) !== undefined;
}
