import { chmodSync, lstatSync, readdirSync, readFileSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { defaultSettings } from "../../../../src/agent/config/merge.ts";
import {
  loadInitialTagsAndKeyring,
  readTagsFile,
  writeTagsFile,
} from "../../../../src/agent/disk/agent-files.ts";
import { loadKeyring } from "../../../../src/agent/disk/keyring-file.ts";
import { asUnprivilegedUser } from "../../../support/system/ordinary-user.ts";
import { tempDir } from "../../../support/temp-dir.ts";

describe("tags file", () => {
  test("writes sorted tags with two-space indentation, no trailing newline and mode 0600", async () => {
    const path = join(tempDir(), "tags.json");
    await writeTagsFile(
      path,
      new Map([
        ["b", "2"],
        ["a", 'x"y'],
      ]),
    );
    expect(readFileSync(path, "utf8")).toBe('{\n  "a": "x\\"y",\n  "b": "2"\n}');
    expect(statSync(path).mode & 0o777).toBe(0o600);
    expect(readTagsFile(path)).toEqual(
      new Map([
        ["a", 'x"y'],
        ["b", "2"],
      ]),
    );
  });

  test("writes to the target of a symlinked tags file and resets the target's mode to 0600", async () => {
    const directory = tempDir({ "tags.json": '{"old":"1"}' });
    const path = join(directory, "tags.json");
    const link = join(directory, "link.json");
    chmodSync(path, 0o644);
    symlinkSync(path, link);
    await writeTagsFile(link, new Map());
    expect(readFileSync(path, "utf8")).toBe("{}");
    expect(statSync(path).mode & 0o777).toBe(0o600);
    expect(lstatSync(link).isSymbolicLink()).toBe(true);
    expect(readdirSync(directory).sort()).toEqual(["link.json", "tags.json"]);
  });

  test("rewrites the tags file in place when its directory is read-only", async () => {
    const directory = tempDir({ "tags.json": '{"old":"1"}' });
    const path = join(directory, "tags.json");
    chmodSync(path, 0o666);
    chmodSync(directory, 0o555);
    await asUnprivilegedUser(() => writeTagsFile(path, new Map([["a", "1"]])));
    expect(readFileSync(path, "utf8")).toBe('{\n  "a": "1"\n}');
    expect(readdirSync(directory)).toEqual(["tags.json"]);
    chmodSync(directory, 0o755);
  });

  test("reports the path when the tags file cannot be written", async () => {
    await expect(writeTagsFile("/nonexistent/tags.json", new Map())).rejects.toThrow(
      "Failed to write tags file: open /nonexistent/tags.json: no such file or directory",
    );
  });

  test.for([
    { text: '{"a":1}', fault: 'Failed to decode tags file: the value of tag "a" must be a string' },
    { text: "[]", fault: "Failed to decode tags file: expected a JSON object with string values" },
    { text: "{", fault: "Failed to decode tags file: unexpected end of file" },
  ])("rejects a tags file with the content $text", ({ text, fault }) => {
    const path = join(tempDir({ "tags.json": text }), "tags.json");
    expect(() => readTagsFile(path)).toThrow(fault);
  });

  test("reads null as an empty value, as Serf does", () => {
    const path = join(tempDir({ "tags.json": '{"role":"web","zone":null}' }), "tags.json");
    expect(Object.fromEntries(readTagsFile(path))).toEqual({ role: "web", zone: "" });
  });

  test("loads the initial tags from the tags file if it exists", () => {
    const tagsFile = join(tempDir({ "tags.json": '{"a":"1"}' }), "tags.json");
    expect(loadInitialTagsAndKeyring({ ...defaultSettings, tagsFile }).tags).toEqual(
      new Map([["a", "1"]]),
    );
    expect(
      loadInitialTagsAndKeyring({ ...defaultSettings, tagsFile: `${tagsFile}x` }).tags,
    ).toEqual(new Map());
  });

  test("rejects a configuration that sets both tags and a tags file", () => {
    const tags = new Map([["a", "1"]]);
    expect(() =>
      loadInitialTagsAndKeyring({ ...defaultSettings, tags, tagsFile: "/tmp/x" }),
    ).toThrow("Tags config not allowed while using tag files");
  });
});

describe("loadKeyring", () => {
  const key = (size: number): string => Buffer.alloc(size, size).toString("base64");
  const keyringFile = (text: string): string => join(tempDir({ "keys.json": text }), "keys.json");

  test("returns no keyring when encryption is disabled", () => {
    expect(loadKeyring({ encryptKey: "", keyringFile: "" })).toBeUndefined();
  });

  test.for([16, 24, 32])("accepts a key of %i bytes", (size) => {
    const keyring = loadKeyring({ encryptKey: key(size), keyringFile: "" });
    expect(keyring?.primary).toEqual(new Uint8Array(size).fill(size));
  });

  test("loads keys from a file and uses the first as primary", () => {
    const file = keyringFile(JSON.stringify([key(32), key(16)]));
    const keyring = loadKeyring({ encryptKey: "", keyringFile: file });
    expect(keyring?.keys().map((bytes) => bytes.length)).toEqual([32, 16]);
    expect(keyring?.primary).toHaveLength(32);
  });

  test.for([
    { encryptKey: "abc", fault: /^Invalid encryption key: illegal base64 data at input byte 0;/ },
    { encryptKey: "YWJjZGVmZ2hpamtsbW5v_w==", fault: /illegal base64 data at input byte 20;/ },
    { encryptKey: `${key(16)}=`, fault: /illegal base64 data/ },
    {
      encryptKey: "YWJj",
      fault:
        /^Invalid encryption key: key size must be 16, 24 or 32 bytes; generate a key with "gossipd keygen"$/,
    },
  ])("rejects the encryption key $encryptKey", ({ encryptKey, fault }) => {
    expect(() => loadKeyring({ encryptKey, keyringFile: "" })).toThrow(fault);
  });

  test.for([
    { text: "[]", fault: /^Keyring file contains no keys$/ },
    { text: '["abc"]', fault: /^Failed to decode key from keyring: illegal base64 data/ },
    { text: '["YWJj"]', fault: /^Failed to restore keyring: key size must be 16, 24 or 32 bytes$/ },
    {
      text: "{}",
      fault: /^Failed to decode keyring file: expected a JSON array of base64-encoded keys$/,
    },
    {
      text: "[1]",
      fault: /^Failed to decode keyring file: expected a JSON array of base64-encoded keys$/,
    },
    { text: "x", fault: /^Failed to decode keyring file: / },
    ...["T9jncgl9mbLus+baTTa7qw==\n", "[T9jncgl9mbLus+baTTa7qw==]"].map((text) => ({
      text,
      fault: /^Failed to decode keyring file: invalid JSON [^=]*; .* such as \["KEY"\]$/,
    })),
  ])("rejects a keyring file with the content $text", ({ text, fault }) => {
    const file = keyringFile(text);
    expect(() => loadKeyring({ encryptKey: "", keyringFile: file })).toThrow(fault);
  });

  test("reports the path of a missing keyring file", () => {
    expect(() => loadKeyring({ encryptKey: "", keyringFile: "/nonexistent" })).toThrow(
      "open /nonexistent: no such file or directory",
    );
  });

  test("rejects a configuration that sets both an encryption key and a keyring file", () => {
    expect(() => loadKeyring({ encryptKey: key(16), keyringFile: "x" })).toThrow(
      "Encryption key not allowed while using a keyring",
    );
  });
});
