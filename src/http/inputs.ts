import { isUtf8 } from "node:buffer";
import { isNonNegativeInteger, isObject, tryParseJson } from "../base/json/json-object.ts";
import * as json from "../base/json/json-schema.ts";
import { HttpError } from "./http-error.ts";
import type { QueryParameter, QueryParameterSpecs, RouteContext } from "./route.ts";

export const queryParamParsers = {
  text: (description: string): QueryParameter<string> => ({
    schema: json.string.describe(description),
    read: ([raw = ""]) => raw,
  }),
  count: (description: string): QueryParameter<number> => ({
    schema: json.integerInRange(0).describe(description),
    read([raw = ""], key) {
      if (/^\d{1,16}$/.test(raw) && isNonNegativeInteger(Number(raw))) return Number(raw);
      throw invalidValueError(key, `an integer from 0 to ${Number.MAX_SAFE_INTEGER}`);
    },
  }),
  pairs: (description: string): QueryParameter<Readonly<Record<string, string>>> => ({
    schema: json.strings.describe(description),
    isRepeatable: true,
    read: (raw, key) => Object.fromEntries(raw.map((pair) => splitPair(pair, key))),
  }),
};

/**
 * Parses the query parameters. Rejects unknown parameters, and repeated ones unless they are lists.
 */
export function readQueryParameters<Values>(
  c: RouteContext,
  table: QueryParameterSpecs<Values>,
): Partial<Values> {
  const query = new Map(Object.entries(c.req.queries()));
  const known = Object.keys(table) as (keyof Values & string)[];
  for (const [name, raw = []] of query) {
    const key = known.find((candidate) => candidate === name);
    if (key === undefined)
      throw new HttpError(400, "unknown query parameter", formatKnownKeysHint(known));
    if (raw.length > 1 && !table[key].isRepeatable) {
      throw new HttpError(400, `${key} must not be repeated`);
    }
  }
  const values: Partial<Values> = {};
  for (const key of known) {
    const raw = query.get(key);
    if (raw !== undefined) values[key] = table[key].read(raw, key);
  }
  return values;
}

/** Parses the JSON body and rejects unknown fields. A null value counts as absent. */
export async function readBodyFields<F extends json.Fields>(
  c: RouteContext,
  table: F,
): Promise<json.InferFields<F>> {
  const body = tryParseJson(await readJsonBodyText(c));
  if (body === undefined) throw new HttpError(400, "the request body is not valid JSON");
  if (!isObject(body)) throw invalidValueError("the request body", "a JSON object");
  if (Object.keys(body).some((key) => !Object.hasOwn(table, key))) {
    throw new HttpError(
      400,
      "unknown field in the request body",
      formatKnownKeysHint(Object.keys(table)),
    );
  }
  const present = Object.entries(body).filter(([, value]) => value !== null);
  return json.parseFields(table, Object.fromEntries(present), invalidValueError);
}

export async function readJsonBodyText(c: RouteContext): Promise<string> {
  const type = c.env.incoming.headers["content-type"] ?? "";
  if (!/^application\/json *(?:;|$)/i.test(type)) {
    throw new HttpError(
      415,
      "the request body must be JSON",
      "Send Content-Type: application/json.",
    );
  }
  const bytes = Buffer.from(await c.req.arrayBuffer());
  if (!isUtf8(bytes)) throw new HttpError(400, "the request body is not valid UTF-8");
  return bytes.toString();
}

function splitPair(pair: string, key: string): [string, string] {
  const split = pair.indexOf("=");
  if (split < 1) throw invalidValueError(key, "KEY=VALUE");
  return [pair.slice(0, split), pair.slice(split + 1)];
}

function formatKnownKeysHint(known: readonly string[]): string {
  return known.length === 0
    ? "This endpoint does not accept any parameters."
    : `Valid names: ${known.join(", ")}.`;
}

function invalidValueError(key: string, expectedType: string): HttpError {
  return new HttpError(400, `${key} must be ${expectedType}`);
}
