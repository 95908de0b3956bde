import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { planInPlaceWrites, writeFileInPlace } from "../../src/files/in-place.js";

test("planInPlaceWrites reserves space first and leaves the complete old or new text after each write", () => {
  fc.assert(
    fc.property(
      fc.string({ unit: "binary-ascii" }),
      fc.string({ unit: "binary-ascii" }),
      (old, text) => {
        let file = Buffer.from(old);
        const bytes = Buffer.from(text);
        const [room, all] = planInPlaceWrites(bytes, file.length);
        for (const one of [room, all]) {
          if (one === undefined) throw new Error("two writes");
          file = Buffer.concat([
            file.subarray(0, one.position),
            one.bytes,
            file.subarray(one.position + one.bytes.length),
          ]);
          expect([old, text]).toContain(
            file.toString().slice(0, one === room ? old.length : text.length),
          );
          expect(file.toString().slice(one === room ? old.length : text.length)).toMatch(/^\n*$/);
          expect(file.length).toBe(Math.max(old.length, text.length));
        }
      },
    ),
  );
});

test.for(["", "short", "a text that is longer than the one that was there"])(
  "writeFileInPlace replaces the content with %j",
  (text) => {
    const folder = mkdtempSync(join(tmpdir(), "gossipd-"));
    const path = join(folder, "file");
    writeFileSync(path, "what was there before");
    writeFileInPlace(path, Buffer.from(text));
    expect(readFileSync(path, "utf8")).toBe(text);
    rmSync(folder, { recursive: true });
  },
);
