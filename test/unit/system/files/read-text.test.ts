import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { readTextFile, readTextFileIfExists } from "../../../../src/system/files/read-text.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test("readTextFile reads a file that spans several chunks", () => {
  const text = "é\n".repeat(100_000);
  const directory = tempDir({ long: text });
  expect(readTextFile(join(directory, "long"))).toBe(text);
});

test("readTextFileIfExists returns undefined for a missing file but throws for a directory", () => {
  const missing = join(tempDir(), "missing");
  expect(() => readTextFile(missing)).toThrow(new OperatorError("no such file or directory"));
  expect(readTextFileIfExists(missing)).toBeUndefined();
  mkdirSync(missing);
  expect(() => readTextFileIfExists(missing)).toThrow(new OperatorError("is a directory"));
});

test("readTextFile rejects an oversized file and an endless device", () => {
  const path = join(tempDir({ long: "x".repeat(2 * 1_048_576 + 1) }), "long");
  const tooLong = new OperatorError("file is larger than 2 MiB");
  expect(() => readTextFile(path, 2 * 1_048_576)).toThrow(tooLong);
  expect(() => readTextFile("/dev/zero", 2 * 1_048_576)).toThrow(tooLong);
});
