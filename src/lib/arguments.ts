import { OperatorError } from "../base/errors.ts";
import { isObject, isStringArray } from "../base/json/json-object.ts";
import type { StringRecord } from "./members.ts";

/*
 * Runtime validation of the library's arguments. Internal code and the wire encoders trust their
 * types, so a plain JavaScript caller could otherwise gossip a numeric tag to the whole cluster.
 * Each function throws an {@link OperatorError} that names the argument.
 */

export function validateString(name: string, value: string): string {
  if (typeof value === "string") return value;
  throw createInvalidTypeError(name, "a string");
}

export function validateStringArray(name: string, value: readonly string[]): readonly string[] {
  if (isStringArray(value)) return value;
  throw createInvalidTypeError(name, "an array of strings");
}

export function validateStringRecord(
  name: string,
  value: StringRecord,
): ReadonlyMap<string, string> {
  if (isStringRecord(value)) return new Map(Object.entries(value));
  throw createInvalidTypeError(name, "an object with string values");
}

export function validateBoolean(name: string, value: boolean): boolean {
  if (typeof value === "boolean") return value;
  throw createInvalidTypeError(name, "a boolean");
}

export function validateFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw createInvalidTypeError(name, "a function");
}

export function isStringRecord(value: unknown): value is Record<string, string> {
  if (!isObject(value)) return false;
  return !(value instanceof Map) && isStringArray(Object.values(value));
}

/**
 * Creates the error for an argument of the wrong type. The message omits the value, because it may
 * be a secret key.
 */
function createInvalidTypeError(name: string, expected: string): OperatorError {
  return createInvalidArgumentError(`${JSON.stringify(name)} must be ${expected}`);
}

export function createInvalidArgumentError(message: string): OperatorError {
  return new OperatorError(message, { code: "GOSSIPD_ERR_INVALID_ARGUMENT" });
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
export function encodePayload(payload: Payload): Uint8Array {
  if (typeof payload === "string") return new TextEncoder().encode(payload);
  if (payload instanceof Uint8Array) return payload;
  throw createInvalidTypeError("payload", "a string or a Uint8Array");
}

export function validateUserEventArgs(name: string, payload: Payload, coalesce: boolean) {
  return [
    validateString("name", name),
    encodePayload(payload),
    validateBoolean("coalesce", coalesce),
  ] as const;
}
