import { asNumberInRange, isObject } from "../../base/json/json-object.js";
import type { Millis } from "../../base/units.js";
import { getServerKey } from "../model/state.js";
import {
  filterSafeMemberTags,
  parseAddressAndWeight,
  validateNodeName,
} from "../model/validation.js";
import type { ServiceEndpoint } from "./candidates.js";

// Helpers for the policy state that persists across restarts. Saved state is validated like
// untrusted input.

/**
 * Returns the objects among the first `max` items of an array, or none if `saved` is not an array.
 */
export function parseSavedObjectList(saved: unknown, max: number) {
  return Array.isArray(saved) ? saved.slice(0, max).filter(isObject) : [];
}

export function parseSavedDuration(saved: unknown): Millis | undefined {
  return asNumberInRange(saved, 0, Number.MAX_SAFE_INTEGER);
}

export function serializeEndpoint({ node, ip, port, weight, tags }: Omit<ServiceEndpoint, "key">) {
  return { node, ip, port, weight, tags: Object.fromEntries(tags) };
}

export function parseSavedEndpoint(item: unknown): ServiceEndpoint | undefined {
  if (!isObject(item)) return undefined;
  const node = validateNodeName(String(item.node)).value;
  const values = parseAddressAndWeight(item);
  if (node === undefined || values === undefined) return undefined;
  const tags = isObject(item.tags) ? Object.entries(item.tags) : [];
  const stringTags = tags.filter((pair): pair is [string, string] => typeof pair[1] === "string");
  const server = { node, ...values };
  return { key: getServerKey(server), ...server, tags: filterSafeMemberTags(new Map(stringTags)) };
}
