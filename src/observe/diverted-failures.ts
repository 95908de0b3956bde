import { hideArguments, quoteValue } from "../base/input/input-mistakes.ts";

/** A script with its filters as they are written, such as `retry:member-failed`. */
interface FilteredScript {
  readonly script: string;
  readonly filters: readonly string[];
}

/** A pool's leave script that does not run for a failed server, because another script does. */
export interface DivertedFailure {
  readonly script: string;
  readonly instead: string;
  /**
   * Whether the leave script also adds servers, so that the diversion is a mistake. Otherwise, it is
   * right if the other script removes the server, and wrong if that only notifies.
   */
  readonly takesJoins: boolean;
}

export const divertedFailureRemedy =
  'if the second handler only notifies, prefix its filter with "background:"';

/**
 * The scripts that take only some member events form a group. A pool delivers a failure to it as
 * `member-leave` only if none of them takes `member-failed`, so adding an alert takes the failures away.
 */
export function listDivertedFailures(scripts: readonly FilteredScript[]): DivertedFailure[] {
  const events = ["member-join", "member-leave", "member-failed"];
  const group = scripts.filter((script) => !events.every((event) => takes(script, event)));
  const failureScript = group.find((script) => takes(script, "member-failed"));
  if (failureScript === undefined) return [];
  return group
    .filter((script) => takes(script, "member-leave") && !takes(script, "member-failed"))
    .map((leaveScript) => ({
      script: leaveScript.script,
      instead: failureScript.script,
      takesJoins: takes(leaveScript, "member-join"),
    }));
}

/** Omits the scripts' arguments, which may be secrets. */
export function describeDivertedFailure({ instead, script }: DivertedFailure): string {
  const quote = (command: string): string => quoteValue(hideArguments(command));
  return `the handler ${quote(script)} does not run when a server fails, because another handler, ${quote(instead)}, takes member-failed`;
}

/** A `background:` filter takes none of the pool's events. */
function takes({ filters }: FilteredScript, event: string): boolean {
  return filters.some((filter) => ["*", event].includes(filter.replace(/^retry:/, "")));
}
