import { expect, test } from "vitest";
import { recoverRawArguments } from "../../../src/cli/main.ts";
import { encodeText } from "../../../src/wire/text.ts";

/**
 * Runs `recoverRawArguments` as if the process had been started with `rawArgs`, and returns the
 * resulting bytes and warnings.
 */
async function recover(rawArgs: readonly Buffer[], commandLine?: () => Buffer) {
  const warnings: string[] = [];
  const decoded = rawArgs.map((bytes) => bytes.toString());
  const nodeArgs = ["node", "--stack-size=900", "gossipd.js"].map((text) => Buffer.from(text));
  const defaultCommandLine = () =>
    Buffer.concat([...nodeArgs, ...rawArgs].flatMap((arg) => [arg, Buffer.of(0)]));
  const recovered = await recoverRawArguments(
    decoded,
    (warning) => warnings.push(warning),
    commandLine ?? defaultCommandLine,
  );
  return { bytes: recovered.map((text) => Buffer.from(encodeText(text))), warnings };
}

const latin = Buffer.from("caf\u00e9", "latin1");

test("recovers argument bytes that are not valid UTF-8", async () => {
  const rawArgs = [Buffer.from("event"), latin, Buffer.from(""), Buffer.from("\ufffd é")];
  expect(await recover(rawArgs)).toEqual({ bytes: rawArgs, warnings: [] });
});

test("does not read /proc when all arguments are valid UTF-8", async () => {
  const failIfCalled = () => {
    throw new Error("unexpected call");
  };
  expect((await recover([Buffer.from("é")], failIfCalled)).warnings).toEqual([]);
});

test("warns when the original bytes cannot be recovered", async () => {
  const missing = () => {
    throw new Error("ENOENT");
  };
  const mismatched = ["", "another\0program\0"].map((text) => () => Buffer.from(text));
  for (const commandLine of [missing, ...mismatched]) {
    const { bytes, warnings } = await recover([latin], commandLine);
    expect(bytes).toEqual([Buffer.from("caf\ufffd")]);
    expect(warnings).toEqual([expect.stringMatching(/^Warning: .* is not valid UTF-8/)]);
  }
});
