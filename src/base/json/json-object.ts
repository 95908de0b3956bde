/**
 * Maximum nesting depth of a JSON document. Real documents are less than ten levels deep, and
 * recursive code such as `JSON.stringify` overflows the stack at a few thousand.
 */
export const maxJsonDepth = 100;

/** Returns an own property of a parsed JSON object. A null value is treated as absent. */
export function getJsonField(object: Readonly<Record<string, unknown>>, key: string): unknown {
  return Object.hasOwn(object, key) ? (object[key] ?? undefined) : undefined;
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Parses JSON, returning undefined if `text` is invalid or nested too deeply. */
export function tryParseJson(text: string): unknown {
  try {
    const value: unknown = JSON.parse(text);
    return exceedsDepth(value, maxJsonDepth) ? undefined : value;
  } catch {
    return undefined;
  }
}

function exceedsDepth(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return false;
  return depth === 0 || Object.values(value).some((item) => exceedsDepth(item, depth - 1));
}

/**
 * Parses a JSON object, returning undefined if `text` is invalid or holds another kind of value.
 */
export function tryParseJsonObject(text: string): Readonly<Record<string, unknown>> | undefined {
  const value = tryParseJson(text);
  return isObject(value) ? value : undefined;
}

export function isNonNegativeInteger(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

export function isStringArray(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((item) => typeof item === "string");
}
