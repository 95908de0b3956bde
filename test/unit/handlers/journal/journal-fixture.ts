import {
  HandlerJournal,
  type HandlerJournalDeps,
} from "../../../../src/handlers/journal/handler-journal.ts";
import { toHandlerRun } from "../../../../src/handlers/journal/run-record.ts";
import type { HandlerEvent } from "../../../../src/handlers/script/handler-input.ts";
import { createRecordingLog } from "../../../support/handlers/handler-events.ts";

/** Creates a journal with a manual clock. */
export function createTestJournal(overrides: Partial<HandlerJournalDeps> = {}) {
  const clock = { now: 0 };
  const log = createRecordingLog();
  const journal = new HandlerJournal({
    log,
    now: () => clock.now,
    wallClock: () => Date.UTC(2030, 0, 1) + clock.now,
    ...overrides,
  });
  return {
    clock,
    log,
    journal,
    begin: (script: string, event: HandlerEvent, canRetry = false) =>
      journal.recordStart(script, event, { attempt: 1, cause: "event", again: canRetry }),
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
    summaries: () =>
      journal
        .runs()
        .map(toHandlerRun)
        .map(
          ({ event, id, nodes, result, script }) =>
            `${id} ${script} ${event} ${nodes.join()}: ${result}`,
        ),
  };
}

/** Like {@link createTestJournal}, for a journal with a file. */
export async function openTestJournal(overrides: Partial<HandlerJournalDeps>) {
  const fixture = createTestJournal(overrides);
  await fixture.journal.open();
  return fixture;
}
