import { execFileSync } from "node:child_process";
import { closeSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readPipe } from "../../../../src/system/files/read-pipe.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function createPipe() {
  const path = join(tempDir(), "pipe");
  execFileSync("mkfifo", [path]);
  return path;
}

test("resolves with an empty buffer if there is no writer", async () => {
  expect(await readPipe(createPipe(), 10, 60_000)).toHaveLength(0);
});

test.for(["", "early "])("reads to the end if the writer has already sent %j", async (early) => {
  const path = createPipe();
  const writer = openSync(path, "r+");
  writeSync(writer, early);
  const contents = readPipe(path, 10, 60_000);
  writeSync(writer, "late");
  closeSync(writer);
  expect(String(await contents)).toBe(`${early}late`);
});

test.for([
  ["partial", 10, "the writer did not close it within 0.01 s"],
  ["12345678901", 60_000, "the writer sent more than 10 bytes"],
])("rejects if the writer sends %j and stays open", async ([text, timeoutMs, message]) => {
  const path = createPipe();
  const writer = openSync(path, "r+");
  onTestFinished(() => closeSync(writer));
  writeSync(writer, text);
  await expect(readPipe(path, 10, timeoutMs)).rejects.toThrow(message);
});
