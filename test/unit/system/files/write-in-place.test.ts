import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  planInPlaceWrites,
  writeFileInPlace,
} from "../../../../src/system/files/write-in-place.ts";
import { createTempDir, removeTempDir } from "../../../support/harness/temp-dir.ts";

test("planInPlaceWrites reserves space first and leaves the complete old or new text after each write", async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: "binary-ascii" }),
      fc.string({ unit: "binary-ascii" }),
      (old, text) => {
        let file = Buffer.from(old);
        const bytes = Buffer.from(text);
        const [reserve, overwrite] = planInPlaceWrites(bytes, file.length);
        for (const write of [reserve, overwrite]) {
          if (write === undefined) throw new Error("two writes");
          file = Buffer.concat([
            file.subarray(0, write.position),
            write.bytes,
            file.subarray(write.position + write.bytes.length),
          ]);
          expect([old, text]).toContain(
            file.toString().slice(0, write === reserve ? old.length : text.length),
          );
          expect(file.toString().slice(write === reserve ? old.length : text.length)).toMatch(
            /^\n*$/,
          );
          expect(file.length).toBe(Math.max(old.length, text.length));
        }
      },
    ),
  );
});

test.for(["", "short", "a text that is longer than the one that was there"])(
  "writeFileInPlace replaces the content with %j",
  async (text) => {
    const directory = createTempDir();
    const path = join(directory, "file");
    writeFileSync(path, "what was there before");
    await writeFileInPlace(path, Buffer.from(text));
    expect(readFileSync(path, "utf8")).toBe(text);
    removeTempDir(directory);
  },
);
