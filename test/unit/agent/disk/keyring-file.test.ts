import {
  chmodSync,
  chownSync,
  lstatSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  loadKeyring,
  saveKeyring,
  saveKeyringSync,
} from "../../../../src/agent/disk/keyring-file.ts";
import { asUnprivilegedUser } from "../../../support/system/ordinary-user.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const [first, second] = [new Uint8Array(16).fill(1), new Uint8Array(32).fill(2)];
const text = `[
  "AQEBAQEBAQEBAQEBAQEBAQ==",
  "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI="
]`;
const keyringPath = (files: Record<string, string> = {}): string =>
  join(tempDir(files), "keys.json");
const existingFiles = { "keys.json": '["AQEBAQEBAQEBAQEBAQEBAQ=="]' };

describe.for([
  { name: "saveKeyring", save: saveKeyring },
  { name: "saveKeyringSync", save: async (path, keys) => saveKeyringSync(path, keys) },
])("$name", ({ save }) => {
  test("writes keys in Serf's format with the primary first and reads them back", async () => {
    const file = keyringPath();
    await save(file, [first, second]);
    expect(readFileSync(file, "utf8")).toBe(text);
    const keyring = loadKeyring({ encryptKey: "", keyringFile: file });
    expect(keyring?.keys()).toEqual([first, second]);
  });

  test("creates a new keyring file with mode 0600", async () => {
    const file = keyringPath();
    await save(file, [first]);
    expect(statSync(file).mode & 0o777).toBe(0o600);
  });

  test.for([0o600, 0o640, 0o644])("preserves the keyring file's mode %o", async (mode) => {
    const file = keyringPath(existingFiles);
    chmodSync(file, mode);
    await save(file, [first, second]);
    expect(statSync(file).mode & 0o777).toBe(mode);
    expect(readFileSync(file, "utf8")).toBe(text);
  });

  test.runIf(process.geteuid?.() === 0)("preserves the keyring file's owner", async () => {
    const file = keyringPath(existingFiles);
    chownSync(file, 1_234, 2_345);
    await save(file, [first, second]);
    expect(statSync(file)).toMatchObject({ uid: 1_234, gid: 2_345 });
  });

  test("replaces the keyring file atomically by rename", async () => {
    const file = keyringPath(existingFiles);
    const before = statSync(file).ino;
    await save(file, [first, second]);
    expect(statSync(file).ino).not.toBe(before);
    expect(readdirSync(join(file, ".."))).toEqual(["keys.json"]);
  });

  test("rewrites the target of a symlink and keeps the link", async () => {
    const [file, directory] = [keyringPath(existingFiles), tempDir()];
    const link = join(directory, "link.json");
    symlinkSync(file, link);
    await save(link, [first, second]);
    expect(lstatSync(link).isSymbolicLink()).toBe(true);
    expect(readFileSync(file, "utf8")).toBe(text);
    expect(readdirSync(directory)).toEqual(["link.json"]);
  });

  test("overwrites a temporary file left by a crash", async () => {
    const file = keyringPath(existingFiles);
    writeFileSync(`${file}.${process.pid}.tmp`, "half a ke");
    await save(file, [first, second]);
    expect(readdirSync(join(file, ".."))).toEqual(["keys.json"]);
  });

  test("rewrites the keyring file in place when its directory is read-only", async () => {
    const file = keyringPath(existingFiles);
    chmodSync(file, 0o666);
    const directory = join(file, "..");
    chmodSync(directory, 0o555);
    await asUnprivilegedUser(() => save(file, [first, second]));
    expect(readFileSync(file, "utf8")).toBe(text);
    expect(statSync(file).mode & 0o777).toBe(0o666);
    chmodSync(directory, 0o755);
  });

  test("fails with the path in the error and changes nothing when the keyring file is read-only", async () => {
    const file = keyringPath(existingFiles);
    chmodSync(file, 0o444);
    const directory = join(file, "..");
    chmodSync(directory, 0o555);
    await asUnprivilegedUser(() =>
      expect(save(file, [first, second])).rejects.toThrow(
        `Failed to write keyring file: open ${file}: permission denied`,
      ),
    );
    chmodSync(directory, 0o755);
    expect(readFileSync(file, "utf8")).toBe(existingFiles["keys.json"]);
  });

  test("creates the target of a dangling symlink", async () => {
    const directory = tempDir();
    const [link, file] = [join(directory, "link.json"), join(directory, "keys.json")];
    symlinkSync("keys.json", link);
    await save(link, [first, second]);
    expect(lstatSync(link).isSymbolicLink()).toBe(true);
    expect(readFileSync(file, "utf8")).toBe(text);
  });

  test.for([
    {
      what: "a missing directory",
      target: "/nonexistent/keys.json",
      reason: "no such file or directory",
    },
    { what: "itself", target: "keys.json", reason: "too many levels of symbolic links" },
  ])("reports the path of a symlink that points to $what", async ({ target, reason }) => {
    const file = keyringPath();
    symlinkSync(target, file);
    const message = `Failed to write keyring file: open ${file}: ${reason}`;
    await expect(save(file, [first])).rejects.toThrow(message);
  });

  test("reports an error when the keyring path is a directory", async () => {
    const directory = tempDir({ inside: "" });
    await expect(save(directory, [first])).rejects.toThrow(
      `Failed to write keyring file: open ${directory}: is a directory`,
    );
    expect(readdirSync(directory)).toEqual(["inside"]);
  });
});
