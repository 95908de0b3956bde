import { asNumberInRange, isObject } from "../../base/json-object.js";
import type { Millis } from "../../base/units.js";
import { serverKey } from "../model.js";
import { readNodeName, readServerValues, templateTags } from "../values.js";
import type { Endpoint } from "./backends.js";

// Helpers for the policy state that persists across restarts. Saved state is validated like
// untrusted input.

/**
 * Returns the objects among the first `max` items of an array, or none if `saved` is not an array.
 */
export function objectsIn(remembered: unknown, most: number) {
  return Array.isArray(remembered) ? remembered.slice(0, most).filter(isObject) : [];
}

export function readSpan(remembered: unknown): Millis | undefined {
  return asNumberInRange(remembered, 0, Number.MAX_SAFE_INTEGER);
}

export function endpointMemory({ node, ip, port, weight, tags }: Endpoint) {
  return { node, ip, port, weight, tags: Object.fromEntries(tags) };
}

export function readEndpoint(item: unknown): Endpoint | undefined {
  if (!isObject(item)) return undefined;
  const node = readNodeName(String(item.node)).value;
  const values = readServerValues(item);
  if (node === undefined || values === undefined) return undefined;
  const tags = isObject(item.tags) ? Object.entries(item.tags) : [];
  const texts = tags.filter((pair): pair is [string, string] => typeof pair[1] === "string");
  const server = { node, ...values };
  return { key: serverKey(server), ...server, tags: templateTags(new Map(texts)) };
}
