import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { JournalFile, readJournal } from "../../../../src/handlers/journal/journal-file.js";
import { createRecordingLog } from "../../../support/handler-events.js";
import { tempDir } from "../../../support/temp-dir.js";

test.for([
  { baseBytes: 1, limit: 1_048_576 },
  { baseBytes: 2_000_000, limit: 2_000_000 },
])(
  "compacts a journal of $baseBytes bytes after more than $limit appended bytes",
  ({ baseBytes, limit }) => {
    const path = join(tempDir(), "journal");
    const serialize = (): string => "x".repeat(baseBytes);
    const file = new JournalFile({ path, log: createRecordingLog(), now: () => 0, serialize });
    const sizes = [limit, 1, 1].map((bytes) => {
      file.append("y".repeat(bytes));
      return statSync(path).size - baseBytes;
    });
    file.close();
    expect(sizes).toEqual([limit, 0, 1]);
  },
);

test("rewrites the journal from memory five seconds after a failed write, and not earlier", () => {
  const directory = join(tempDir(), "state");
  const path = join(directory, "journal");
  mkdirSync(directory);
  let now = 0;
  let content = "old\n";
  const log = createRecordingLog();
  const file = new JournalFile({ path, log, now: () => now, serialize: () => content });
  rmSync(directory, { recursive: true });
  writeFileSync(directory, "");
  // This line is long enough to cause a compaction, which fails.
  file.append("x".repeat(2_000_000));
  rmSync(directory);
  mkdirSync(directory);
  content = "new\n";
  now = 4_999;
  file.append("line\n");
  expect(existsSync(path)).toBe(false);
  now = 5_000;
  file.append("line\n");
  expect(readFileSync(path, "utf8")).toBe("new\n");
  file.close();
});

test("ignores a line that is appended after the journal is closed", () => {
  const path = join(tempDir(), "journal");
  const log = createRecordingLog();
  const file = new JournalFile({ path, log, now: () => 0, serialize: () => "head\n" });
  file.close();
  file.append("line\n");
  expect([readFileSync(path, "utf8"), log.lines]).toEqual(["head\n", []]);
});

test("backs up a journal from a newer release without overwriting an earlier backup", () => {
  const path = join(tempDir(), "journal");
  const newer = '{"gossipdHandlerJournal":999}\n';
  writeFileSync(path, newer);
  writeFileSync(`${path}.unreadable-1`, "earlier");
  expect(readJournal(path, createRecordingLog())).toEqual([]);
  const backups = [1, 2].map((suffix) => readFileSync(`${path}.unreadable-${suffix}`, "utf8"));
  expect(backups).toEqual(["earlier", newer]);
});
