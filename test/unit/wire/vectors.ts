import { readFileSync } from "node:fs";
import { expect } from "vitest";
import type { Bytes } from "../../../src/base/units.ts";
import { Keyring } from "../../../src/wire/keyring.ts";

/** Loads a file of test vectors recorded from real Serf. */
export function loadVectors<T>(file: string): T {
  return JSON.parse(
    readFileSync(new URL(`../../fixtures/vectors/${file}`, import.meta.url), "utf8"),
  ) as T;
}

export function hex(bytes: Bytes): string {
  return Buffer.from(bytes).toString("hex");
}

/** Decodes hex to a plain Uint8Array, because `toEqual` does not consider a Buffer equal to one. */
export function unhex(text: string): Bytes {
  return Uint8Array.from(Buffer.from(text, "hex"));
}

export interface Capture {
  readonly version: "0.9.4" | "HEAD";
  readonly encrypted: boolean;
  readonly transport: "udp" | "tcp";
  readonly direction: string;
  /** The envelope layers, outermost first. */
  readonly layers: readonly string[];
  readonly kind: string;
  readonly hex: string;
  readonly inner: string;
}

export function loadCaptures(): Capture[] {
  return loadVectors<{ frames: Capture[] }>("captures.json").frames;
}

/** The key used for all encrypted captures. */
export const capturedKey = Uint8Array.from(Buffer.from("0123456789abcdef"));

export function captureKeyring(capture: Capture): Keyring | undefined {
  return capture.encrypted ? new Keyring([capturedKey]) : undefined;
}

export function concat(...parts: readonly Bytes[]): Bytes {
  return Uint8Array.from(Buffer.concat(parts));
}

/** Like `toEqual` for bytes, but fast. `toEqual` takes about a second per 100,000 bytes. */
export function expectBytes(actual: Bytes, expected: Bytes): void {
  if (Buffer.compare(actual, expected) !== 0) expect(hex(actual)).toBe(hex(expected));
}
