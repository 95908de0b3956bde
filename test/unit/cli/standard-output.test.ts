import { openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { formatSystemError } from "../../../src/base/system-errors.ts";
import { StdioWriter } from "../../../src/cli/standard-output.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** Creates a `StdioWriter` that writes to `path`, and an array that collects its errors. */
function createOutput(path: string): { output: StdioWriter; errors: string[] } {
  const stream = Object.assign(new PassThrough(), { fd: openSync(path, "a") });
  const errors: string[] = [];
  const output = new StdioWriter(
    stream as unknown as ConstructorParameters<typeof StdioWriter>[0],
    (error) => {
      errors.push(formatSystemError(error));
    },
  );
  return { output, errors };
}

test("StdioWriter writes text and bytes to a file, and reports a write error when the disk is full", () => {
  const path = join(tempDir(), "out");
  const { output } = createOutput(path);
  output.write("a text\n");
  output.write(Uint8Array.of(0xff, 0x0a));
  expect(readFileSync(path)).toEqual(Buffer.from("a text\n\xff\n", "latin1"));
  const full = createOutput("/dev/full");
  full.output.write("a text\n");
  expect(full.errors).toEqual(["no space left on device"]);
});
