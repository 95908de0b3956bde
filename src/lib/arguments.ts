import { OperatorError } from "../base/errors.js";
import { isObject, isTexts } from "../base/json-object.js";
import type { StringRecord } from "./members.js";

/*
 * What a program hands over, before it goes any further: below, and on the wire, types are trusted,
 * and a program in plain JavaScript would tell the whole cluster of a tag that is a number. Each
 * throws an {@link OperatorError} that names the argument.
 */

export function textOf(name: string, value: string): string {
  if (typeof value === "string") return value;
  throw wrongType(name, "a string");
}

export function textsOf(name: string, value: readonly string[]): readonly string[] {
  if (isTexts(value)) return value;
  throw wrongType(name, "a list of strings");
}

export function pairsOf(name: string, value: StringRecord): ReadonlyMap<string, string> {
  if (isTextRecord(value)) return new Map(Object.entries(value));
  throw wrongType(name, "an object of strings");
}

export function flagOf(name: string, value: boolean): boolean {
  if (typeof value === "boolean") return value;
  throw wrongType(name, "a boolean");
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw wrongType(name, "a function");
}

export function isTextRecord(value: unknown): value is Record<string, string> {
  if (!isObject(value)) return false;
  return !(value instanceof Map) && isTexts(Object.values(value));
}

/** The value is not shown: it may be a key. */
function wrongType(name: string, wanted: string): OperatorError {
  return new OperatorError(`${JSON.stringify(name)} must be ${wanted}`, {
    code: "GOSSIPD_ERR_INVALID_ARGUMENT",
  });
}

/**
 * What events, queries and answers carry: bytes as they are, a string as UTF-8. Bytes must not change
 * until the call that took them has resolved.
 */
export type Payload = Uint8Array | string;

/** The bytes that go on the wire. Throws {@link OperatorError} if `payload` is neither. */
export function bytesOf(payload: Payload): Uint8Array {
  if (typeof payload === "string") return new TextEncoder().encode(payload);
  if (payload instanceof Uint8Array) return payload;
  throw wrongType("payload", "a string or bytes in a Uint8Array");
}

export function userEventOf(name: string, payload: Payload, coalesce: boolean) {
  return [textOf("name", name), bytesOf(payload), flagOf("coalesce", coalesce)] as const;
}
