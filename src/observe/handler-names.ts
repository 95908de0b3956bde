import { groupBy } from "../base/collections.ts";
import { getProgramName } from "../base/text/shell-words.ts";
import type { HandlerStatus } from "./handler-run.ts";

/** Keeps a name short enough for its ordinal to survive the truncation of metric labels. */
const maxFiltersLength = 48;

/**
 * Returns a function that names a handler's command line in metrics, the HTTP API and the event
 * history, whose readers must not see arguments.
 *
 * The name is the program. If several of `handlers` share a program, their filters are added, and
 * then an ordinal: `sh (user:deploy)`, `sh (user:deploy) #2`. A hash of the command line is not used,
 * because it would let a reader test guesses of a secret argument.
 */
export function createHandlerNamer(
  handlers: readonly Pick<HandlerStatus, "script" | "filters">[],
): (script: string) => string {
  const byScript = groupBy(handlers, ({ script }) => script);
  const names = new Map<string, string>();
  for (const [program, scripts] of groupBy([...byScript.keys()], getProgramName)) {
    if (scripts.length === 1) continue;
    const describe = (script: string): string => {
      const filters = byScript.get(script)?.flatMap((handler) => handler.filters) ?? [];
      return `${program} (${filters.join(",").slice(0, maxFiltersLength)})`;
    };
    for (const [name, sharing] of groupBy(scripts, describe)) {
      for (const [index, script] of sharing.entries()) {
        names.set(script, index === 0 ? name : `${name} #${index + 1}`);
      }
    }
  }
  return (script) => names.get(script) ?? getProgramName(script);
}
