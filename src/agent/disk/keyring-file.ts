import { encodeBase64 } from "../../base/base64.js";
import { OperatorError, withPrefix } from "../../base/errors.js";
import { parseFirstJson } from "../../base/json-value.js";
import type { Bytes } from "../../base/units.js";
import { readTextFile } from "../../files/read-text.js";
import { Keyring } from "../../wire/keyring.js";
import type { Settings } from "../config/settings.js";
import { askingSystem } from "../system-errors.js";
import { replaceFile } from "./replace-file.js";

/**
 * The keys that the settings ask for, undefined without encryption.
 *
 * Throws {@link OperatorError} without ever naming a key.
 */
export function loadKeyring(
  settings: Pick<Settings, "encryptKey" | "keyringFile">,
): Keyring | undefined {
  const { encryptKey, keyringFile } = settings;
  if (keyringFile === "") return encryptKey === "" ? undefined : singleKey(encryptKey);
  if (encryptKey !== "")
    throw new OperatorError("Encryption key not allowed while using a keyring");
  const keys = readKeys(keyringFile);
  if (keys.length === 0) throw new OperatorError("Keyring file contains no keys");
  const decoded = keys.map((key) =>
    withPrefix("Failed to decode key from keyring", () => decodeKey(key)),
  );
  return withPrefix("Failed to restore keyring", () => new Keyring(decoded));
}

/**
 * Rewrites the file with the keys as they are now: indented by two, no newline at the end, readable
 * by the owner alone if it is new. A crash leaves the old file or the new one. Throws
 * {@link OperatorError}.
 */
export function saveKeyring(path: string, keys: readonly Bytes[]): void {
  const text = JSON.stringify(keys.map(encodeBase64), undefined, 2);
  const failure = `Failed to write keyring file: open ${path}`;
  askingSystem(failure, () => replaceFile(path, text, "as before"));
}

/** Refuses an `-encrypt` that is no key, before anything else happens. Throws {@link OperatorError}. */
export function checkEncryptKey({ encryptKey }: Pick<Settings, "encryptKey">): void {
  if (encryptKey !== "") singleKey(encryptKey);
}

function singleKey(text: string): Keyring {
  return withPrefix("Invalid encryption key", () => new Keyring([decodeKey(text)]));
}

function readKeys(path: string): readonly string[] {
  const text = askingSystem(`open ${path}`, () => readTextFile(path));
  const value = withPrefix("Failed to decode keyring file", () => parseFirstJson(text));
  if (Array.isArray(value) && value.every((key) => typeof key === "string")) return value;
  throw new OperatorError("Failed to decode keyring file: expected a list of strings");
}

/**
 * A key in the standard alphabet, padded; line ends inside are skipped. Throws {@link OperatorError}
 * in the words of Go's decoder, down to the byte that it stops at.
 */
export function decodeKey(text: string): Bytes {
  const bytes = Buffer.from(text);
  const fault = faultOf(bytes);
  if (fault !== undefined) throw new OperatorError(`illegal base64 data at input byte ${fault}`);
  return new Uint8Array(Buffer.from(text, "base64"));
}

/** Where Go's decoder, which takes four digits at a time, finds the first fault. */
function faultOf(bytes: Bytes): number | undefined {
  const places = [...bytes.keys()].filter((place) => !isLineEnd(bytes[place] as number));
  const ends = places.findIndex((place) => !isDigit(bytes[place] as number));
  const digits = ends < 0 ? places.length : ends;
  const inLast = digits % 4;
  // Go counts back from the end of the text, line ends included.
  if (ends < 0) return inLast === 0 ? undefined : bytes.length - inLast;
  const at = places[digits] as number;
  if (bytes[at] !== padding || inLast < 2) return at;
  let next = digits + 1;
  if (inLast === 2) {
    const second = places[next];
    if (second === undefined) return bytes.length;
    if (bytes[second] !== padding) return second - 1;
    next += 1;
  }
  return places[next];
}

const padding = "=".charCodeAt(0);

function isDigit(byte: number): boolean {
  return /[A-Za-z0-9+/]/.test(String.fromCharCode(byte));
}

function isLineEnd(byte: number): boolean {
  return byte === 10 || byte === 13;
}
