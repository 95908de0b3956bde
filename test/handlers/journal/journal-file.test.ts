import { statSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { JournalFile } from "../../../src/handlers/journal/journal-file.js";
import { tempDir } from "../../agent/temp-dir.js";
import { createRecordingLog } from "../handler-events.js";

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
