import { expect, test } from "vitest";
import { recoverRawArguments } from "../../src/cli/main.js";
import { encodeText } from "../../src/wire/text.js";

/**
 * Runs `recoverRawArguments` as if the process had been started with `rawArgs`, and returns the
 * resulting bytes and warnings.
 */
async function read(given: readonly Buffer[], commandLine?: () => Buffer) {
  const warnings: string[] = [];
  const known = given.map((bytes) => bytes.toString());
  const own = ["node", "--stack-size=900", "gossipd.js"].map((text) => Buffer.from(text));
  const line = () => Buffer.concat([...own, ...given].flatMap((one) => [one, Buffer.of(0)]));
  const texts = await recoverRawArguments(
    known,
    (warning) => warnings.push(warning),
    commandLine ?? line,
  );
  return { bytes: texts.map((text) => Buffer.from(encodeText(text))), warnings };
}

const latin = Buffer.from("caf\u00e9", "latin1");

test("recovers argument bytes that are not valid UTF-8", async () => {
  const given = [Buffer.from("event"), latin, Buffer.from(""), Buffer.from("\ufffd é")];
  expect(await read(given)).toEqual({ bytes: given, warnings: [] });
});

test("does not read /proc when all arguments are valid UTF-8", async () => {
  const refuse = () => {
    throw new Error("nobody should ask");
  };
  expect((await read([Buffer.from("é")], refuse)).warnings).toEqual([]);
});

test("warns when the original bytes cannot be recovered", async () => {
  const missing = () => {
    throw new Error("ENOENT");
  };
  const others = ["", "another\0program\0"].map((text) => () => Buffer.from(text));
  for (const commandLine of [missing, ...others]) {
    const { bytes, warnings } = await read([latin], commandLine);
    expect(bytes).toEqual([Buffer.from("caf\ufffd")]);
    expect(warnings).toEqual([expect.stringMatching(/^Warning: .* not to be UTF-8/)]);
  }
});
