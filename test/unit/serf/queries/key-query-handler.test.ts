import { describe, expect, test } from "vitest";
import type { Bytes } from "../../../../src/base/units.ts";
import type { SerfContext } from "../../../../src/serf/context.ts";
import {
  handleListKeys,
  KeyChangeHandler,
} from "../../../../src/serf/queries/key-query-handler.ts";
import { Keyring } from "../../../../src/wire/keyring.ts";
import { decodeSerfMessage, encodeSerfMessage } from "../../../../src/wire/serf-codec.ts";
import type { KeyResponse } from "../../../../src/wire/serf-messages.ts";
import { EncryptedCluster } from "../../../support/cluster/encrypted-cluster.ts";
import { createTestSerfContext } from "../../../support/cluster/serf-context.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { hex, loadVectors, unhex } from "../../wire/vectors.ts";

const createKey = (fill: number, size = 16): Bytes => new Uint8Array(size).fill(fill);
const base64 = (key: Bytes): string => Buffer.from(key).toString("base64");
const [oldKey, newKey] = [createKey(1), createKey(2)];
const request = (key: Bytes | undefined): Bytes => encodeSerfMessage({ kind: "key-request", key });

const vectors = loadVectors<{ serf: { name: string; hex: string }[] }>("messages.json").serf;
const vector = (name: string): string =>
  vectors.find((candidate) => candidate.name === name)?.hex ?? "";

interface KeyringFixture {
  readonly parts: SerfContext;
  readonly keyring: Keyring;
  readonly log: RecordedLog;
  /** The keys passed to each `saveKeyring` call. */
  readonly saved: (readonly Bytes[])[];
}

function setupKeyring(ring: readonly Bytes[], saveError?: string): KeyringFixture {
  const keyring = new Keyring(ring);
  const log = new RecordedLog();
  const saved: (readonly Bytes[])[] = [];
  const save = (keys, done) => {
    if (saveError === undefined) saved.push(keys);
    done(saveError);
  };
  return {
    parts: createTestSerfContext({ config: { keyring }, log, saveKeyring: save }),
    keyring,
    log,
    saved,
  };
}

function handleKeyChange(parts, change, payload) {
  const responses: Bytes[] = [];
  new KeyChangeHandler(parts).handle(change, payload, (response) => responses.push(response));
  expect(responses).toHaveLength(1);
  return responses[0];
}

function decode(response: Bytes | undefined): KeyResponse {
  const message = decodeSerfMessage(response ?? new Uint8Array(0));
  if (message.kind !== "key-response") throw new Error(`it is a ${message.kind}`);
  return message;
}

describe("KeyChangeHandler", () => {
  test("handles a recorded Serf request and responds with the same bytes as Serf", () => {
    const { parts, keyring } = setupKeyring([oldKey]);
    expect(hex(handleKeyChange(parts, "install", unhex(vector("key_request"))))).toBe(
      vector("key_response_ok"),
    );
    expect(keyring.keys()[1]).toEqual(Uint8Array.from(Buffer.from("0123456789abcdef")));
  });

  test("saves the keyring after each change, primary key first", () => {
    const { parts, saved } = setupKeyring([oldKey]);
    handleKeyChange(parts, "install", request(newKey));
    handleKeyChange(parts, "use", request(newKey));
    handleKeyChange(parts, "remove", request(oldKey));
    expect(saved).toEqual([[oldKey, newKey], [newKey, oldKey], [newKey]]);
  });

  test.for([
    { change: "install", key: createKey(3), text: "Failed to install key" },
    { change: "use", key: newKey, text: "Failed to change primary key" },
    { change: "remove", key: newKey, text: "Failed to remove key" },
  ] as const)("does not apply $change if the keyring cannot be saved", ({ change, key, text }) => {
    const saveError = "Failed to write keyring file: open /etc/keys: permission denied";
    const { parts, keyring, log } = setupKeyring([oldKey, newKey], saveError);
    const response = decode(handleKeyChange(parts, change, request(key)));
    expect(response).toMatchObject({ result: false, message: saveError });
    expect(keyring.keys()).toEqual([oldKey, newKey]);
    expect(log.messagesAt("error")).toEqual([`${text}: ${saveError}`]);
  });

  test("does not save the keyring if the key is invalid", () => {
    const { parts, saved } = setupKeyring([oldKey]);
    for (const key of [createKey(1, 15), undefined]) {
      const { result, message } = decode(handleKeyChange(parts, "install", request(key)));
      expect([result, message]).toEqual([false, "key size must be 16, 24 or 32 bytes"]);
    }
    expect(saved).toEqual([]);
  });

  describe("with a slow disk", () => {
    function setUp() {
      const keyring = new Keyring([oldKey]);
      const saves = [];
      const results: boolean[] = [];
      const saveKeyring = (keys, done) => saves.push({ keys, done });
      const handler = new KeyChangeHandler(
        createTestSerfContext({ config: { keyring }, saveKeyring }),
      );
      const change = (operation, key) =>
        handler.handle(operation, request(key), (response) =>
          results.push(decode(response).result),
        );
      return { change, keyring, results, saves };
    }

    test("saves one change at a time, and applies and confirms each after its write", () => {
      const { change, keyring, results, saves } = setUp();
      change("install", createKey(3));
      change("install", newKey);
      change("use", newKey);
      expect([saves.length, results, keyring.keys()]).toEqual([1, [], [oldKey]]);
      saves[0].done("input/output error");
      saves[1].done();
      expect([results, keyring.keys()]).toEqual([
        [false, true],
        [oldKey, newKey],
      ]);
      saves[2].done();
      expect(saves[2].keys).toEqual([newKey, oldKey]);
      expect([results, keyring.keys()]).toEqual([
        [false, true, true],
        [newKey, oldKey],
      ]);
    });

    test("refuses a change while 64 are waiting", () => {
      const { change, results } = setUp();
      for (let count = 0; count < 65; count += 1) change("install", newKey);
      expect(results).toEqual([false]);
    });
  });

  test("propagates an error that the host throws", () => {
    const keyring = new Keyring([oldKey]);
    const save = (): void => {
      throw new RangeError("unexpected error");
    };
    const parts = createTestSerfContext({ config: { keyring }, saveKeyring: save });
    expect(() => handleKeyChange(parts, "install", request(newKey))).toThrow(RangeError);
  });

  test.for([undefined, "", "07", "0781a34b6579", "06c0", "ff"])(
    "rejects the undecodable request %s",
    (payload) => {
      const { parts, keyring, log } = setupKeyring([oldKey]);
      const response = handleKeyChange(
        parts,
        "install",
        payload === undefined ? payload : unhex(payload),
      );
      expect(decode(response)).toMatchObject({
        result: false,
        message: "Failed to decode key request",
      });
      expect(keyring.keys()).toEqual([oldKey]);
      expect(log.messagesAt("error")).toEqual(["Failed to decode key request"]);
    },
  );
});

describe("handleListKeys", () => {
  const fitsIn =
    (bytes: number) =>
    (response: Bytes): boolean =>
      response.length <= bytes;

  test("responds with the same bytes as Serf", () => {
    const { parts } = setupKeyring([Uint8Array.from(Buffer.from("0123456789abcdef"))]);
    expect(hex(handleListKeys(parts, () => true) ?? new Uint8Array(0))).toBe(
      vector("key_response_list"),
    );
  });

  test("lists all keys in order and identifies the primary", () => {
    const { parts } = setupKeyring([newKey, oldKey, createKey(3, 32)]);
    expect(decode(handleListKeys(parts, () => true))).toEqual({
      kind: "key-response",
      result: true,
      message: "",
      keys: [newKey, oldKey, createKey(3, 32)].map(base64),
      primaryKey: base64(newKey),
    });
  });

  test.for([
    { what: "more keys than the initial estimate", count: 60, size: 16 },
    { what: "fewer keys than the initial estimate, which crashes Serf 0.9.4", count: 30, size: 32 },
  ])(
    "truncates the key list to fit the response and reports the truncation, given $what",
    ({ count, size }) => {
      const ring = Array.from({ length: count }, (_, index) => createKey(index, size));
      const { parts, log } = setupKeyring(ring);
      const response = decode(handleListKeys(parts, fitsIn(950)));
      const shown = response.keys ?? [];
      const message = `truncated key list response, showing first ${shown.length} of ${count} keys`;
      expect(response).toMatchObject({
        result: true,
        message,
        primaryKey: base64(createKey(0, size)),
      });
      expect(shown).toEqual(ring.slice(0, shown.length).map(base64));
      expect(log.messagesAt("warn")).toEqual([message]);
      // One more key would not have fit.
      const longer = encodeSerfMessage({
        ...response,
        message: message.replace(`${shown.length}`, `${shown.length + 1}`),
        keys: ring.slice(0, shown.length + 1).map(base64),
      });
      expect(longer.length).toBeGreaterThan(950);
    },
  );

  test("truncates an oversized list of 60 keys to 40 before trying shorter lists", () => {
    const ring = Array.from({ length: 60 }, (_, index) => createKey(index));
    let first = 0;
    handleListKeys(setupKeyring(ring).parts, (response) => {
      const { keys = [] } = decode(response);
      if (keys.length < ring.length) first ||= keys.length;
      return false;
    });
    expect(first).toBe(40);
  });

  test("sends no response if not even one key fits", () => {
    const { parts, log } = setupKeyring([oldKey, newKey]);
    expect(handleListKeys(parts, () => false)).toBeUndefined();
    expect(log.messagesAt("error")).toEqual([
      "Failed to truncate response so that it fits into message",
    ]);
  });
});

describe("key queries in a cluster", () => {
  test.for([
    { limit: 1_024, shown: 24 },
    { limit: 512, shown: 9 },
  ])("with a response limit of $limit bytes, lists $shown of 40 keys", ({ limit, shown }) => {
    const ring = Array.from({ length: 40 }, (_, index) => createKey(index + 1, 24));
    const encrypted = new EncryptedCluster();
    const { node } = encrypted.add("a", ring, { queryResponseSizeLimit: limit });
    const message = `truncated key list response, showing first ${shown} of 40 keys`;
    const report = encrypted.runKeyOperation("list");
    expect(report).toMatchObject({ error: undefined, messages: new Map([["a", message]]) });
    expect([...report.keys]).toEqual(ring.slice(0, shown).map((key) => [base64(key), 1]));
    expect(node.log.messagesAt("warn")).toContain(message);
    expect(node.log.messagesAt("error")).toEqual([]);
  });

  test("reports a node that cannot save its keyring, and succeeds on retry", () => {
    const encrypted = new EncryptedCluster();
    encrypted.add("a", [oldKey]);
    let full = true;
    encrypted.add("b", [oldKey], {
      saveKeyring: (_keys, done) =>
        done(full ? "Failed to write keyring file: no space left on device" : undefined),
    });
    const first = encrypted.runKeyOperation("install", newKey);
    expect(first).toMatchObject({
      error: "1/2 nodes reported failure",
      messages: new Map([["b", "Failed to write keyring file: no space left on device"]]),
    });
    expect(encrypted.keyrings).toEqual([[oldKey, newKey], [oldKey]]);
    full = false;
    expect(encrypted.runKeyOperation("install", newKey).error).toBeUndefined();
    expect(encrypted.keyrings).toEqual([
      [oldKey, newKey],
      [oldKey, newKey],
    ]);
  });
});
