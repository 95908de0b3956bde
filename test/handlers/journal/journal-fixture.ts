import {
  HandlerJournal,
  type HandlerJournalDeps,
} from "../../../src/handlers/journal/handler-journal.js";
import { toHandlerRun } from "../../../src/handlers/journal/run-record.js";
import type { HandlerEvent } from "../../../src/handlers/script/handler-input.js";
import { keptLog } from "../handler-events.js";

/** Creates a journal with a manual clock. */
export function journalWith(parts: Partial<HandlerJournalDeps> = {}) {
  const clock = { now: 0 };
  const log = keptLog();
  const journal = new HandlerJournal({
    log,
    now: () => clock.now,
    wallClock: () => Date.UTC(2030, 0, 1) + clock.now,
    ...parts,
  });
  return {
    clock,
    log,
    journal,
    begin: (script: string, told: HandlerEvent, again = false) =>
      journal.recordStart(script, told, { attempt: 1, cause: "event", again }),
    end: (id: number, result: "ok" | "failed" | "stopped" = "ok", output = "") =>
      journal.recordEnd(id, {
        result,
        took: 12.4,
        failure: result === "ok" ? undefined : "exit status 1",
        exitStatus: result === "ok" ? 0 : 1,
        output: Buffer.from(output),
        writtenBytes: Buffer.byteLength(output),
      }),
    runs: () => journal.runs().map(toHandlerRun),
    /** Returns each run as `id script event nodes: result`. */
    told: () =>
      journal
        .runs()
        .map(toHandlerRun)
        .map(
          ({ event, id, nodes, result, script }) =>
            `${id} ${script} ${event} ${nodes.join()}: ${result}`,
        ),
  };
}
