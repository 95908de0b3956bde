import { isUtf8 } from "node:buffer";
import {
  getJsonField,
  isNonNegativeInteger,
  isObject,
  isStringArray,
  tryParseJson,
} from "../base/json-object.js";
import { HttpError } from "./http-error.js";
import type { RouteContext } from "./route.js";
import {
  arraySchema,
  type BodyFieldSpecs,
  booleanSchema,
  integerSchema,
  type JsonSchema,
  type QueryParameterSpecs,
  type RequestInputSpec,
  stringMapSchema,
  stringSchema,
  withDescription,
} from "./schema.js";

type Parameter<Value> = RequestInputSpec<readonly string[], Value>;
type BodyField<Value> = RequestInputSpec<unknown, Value>;

export const queryParamParsers = {
  text: (description: string): Parameter<string> => ({
    schema: withDescription(description, stringSchema),
    read: ([raw = ""]) => raw,
  }),
  count: (description: string): Parameter<number> => ({
    schema: withDescription(description, { ...integerSchema, minimum: 0 }),
    read([raw = ""], key) {
      if (/^\d{1,16}$/.test(raw) && isNonNegativeInteger(Number(raw))) return Number(raw);
      throw invalidValueError(key, `an integer from 0 to ${Number.MAX_SAFE_INTEGER}`);
    },
  }),
  pairs: (description: string): Parameter<Readonly<Record<string, string>>> => ({
    schema: withDescription(description, arraySchema(stringSchema)),
    read: (raw, key) => Object.fromEntries(raw.map((pair) => splitPair(pair, key))),
  }),
};

export const bodyFieldParsers = {
  name: (description: string): BodyField<string> => ({
    schema: withDescription(description, stringSchema),
    isRequired: true,
    read(raw = "", key) {
      if (isString(raw) && raw !== "") return raw;
      throw invalidValueError(key, raw === "" ? "a non-empty string" : "a string");
    },
  }),
  text: (description?: string) =>
    optionalField(withDescription(description, stringSchema), "a string", isString),
  boolean: (description?: string) =>
    optionalField(withDescription(description, booleanSchema), "true or false", isBoolean),
  stringList: (description: string) =>
    optionalField(
      withDescription(description, arraySchema(stringSchema)),
      "an array of strings",
      isStringArray,
    ),
  pairs: (description: string) =>
    optionalField(
      withDescription(description, stringMapSchema),
      "an object with string values",
      isStringRecord,
    ),
  count(bounds: { readonly minimum: number; readonly maximum?: number }, description?: string) {
    const { minimum, maximum = Number.MAX_SAFE_INTEGER } = bounds;
    return optionalField(
      withDescription(description, { ...integerSchema, ...bounds }),
      `an integer from ${minimum} to ${maximum}`,
      (raw): raw is number => isNonNegativeInteger(raw) && raw >= minimum && raw <= maximum,
    );
  },
};

export function withFieldDefault<Value>(
  value: Value,
  { read, schema }: BodyField<Value | undefined>,
): BodyField<Value> {
  return { schema: { ...schema, default: value }, read: (raw, key) => read(raw, key) ?? value };
}

/**
 * Parses the query parameters. Rejects unknown parameters, and repeated ones unless they are lists.
 */
export function readQueryParameters<Values>(
  c: RouteContext,
  table: QueryParameterSpecs<Values>,
): Partial<Values> {
  const query = new Map(Object.entries(c.req.queries()));
  const known = Object.keys(table) as (keyof Values & string)[];
  for (const [name, raw] of query) {
    const key = known.find((candidate) => candidate === name);
    if (key === undefined)
      throw new HttpError(400, "unknown query parameter", formatKnownKeysHint(known));
    if (raw.length > 1 && table[key].schema.type !== "array") {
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

/**
 * Parses the JSON body and rejects unknown fields. Returns a function that reads and validates one
 * field.
 */
export async function readBodyFields<Values>(
  c: RouteContext,
  table: BodyFieldSpecs<Values>,
): Promise<<Key extends keyof Values & string>(key: Key) => Values[Key]> {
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
  return (key) => table[key].read(getJsonField(body, key), key);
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

function optionalField<Value>(
  schema: JsonSchema,
  expectedType: string,
  isValid: (raw: unknown) => raw is Value,
): BodyField<Value | undefined> {
  const read = (raw: unknown, key: string): Value | undefined => {
    if (raw === undefined || isValid(raw)) return raw;
    throw invalidValueError(key, expectedType);
  };
  return { schema, read };
}

const isString = (raw: unknown) => typeof raw === "string";
const isBoolean = (raw: unknown) => typeof raw === "boolean";
const isStringRecord = (raw: unknown): raw is Record<string, string> =>
  isObject(raw) && isStringArray(Object.values(raw));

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
