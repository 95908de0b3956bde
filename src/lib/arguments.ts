import { OperatorError } from "../base/errors.js";
import { isObject, isStringArray } from "../base/json-object.js";
import type { StringRecord } from "./members.js";

/*
 * Runtime validation of the library's arguments. Internal code and the wire encoders trust their
 * types, so a plain JavaScript caller could otherwise gossip a numeric tag to the whole cluster.
 * Each function throws an {@link OperatorError} that names the argument.
 */

export function textOf(name: string, value: string): string {
  if (typeof value === "string") return value;
  throw wrongType(name, "a string");
}

export function textsOf(name: string, value: readonly string[]): readonly string[] {
  if (isStringArray(value)) return value;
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
  return !(value instanceof Map) && isStringArray(Object.values(value));
}

/** The message omits the value because it may be a secret key. */
function wrongType(name: string, wanted: string): OperatorError {
  return new OperatorError(`${JSON.stringify(name)} must be ${wanted}`, {
    code: "GOSSIPD_ERR_INVALID_ARGUMENT",
  });
}

/**
 * Payload of a user event, query or response. Strings are encoded as UTF-8. A byte array must not
 * be modified until the call that it was passed to has resolved.
 */
export type Payload = Uint8Array | string;

/**
 * Converts a payload to bytes. Throws {@link OperatorError} if it is neither a string nor a
 * Uint8Array.
 */
export function bytesOf(payload: Payload): Uint8Array {
  if (typeof payload === "string") return new TextEncoder().encode(payload);
  if (payload instanceof Uint8Array) return payload;
  throw wrongType("payload", "a string or bytes in a Uint8Array");
}

export function userEventOf(name: string, payload: Payload, coalesce: boolean) {
  return [textOf("name", name), bytesOf(payload), flagOf("coalesce", coalesce)] as const;
}
