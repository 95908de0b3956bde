import { isUtf8 } from "node:buffer";
import {
  getJsonField,
  isNonNegativeInteger,
  isObject,
  isStringArray,
  parseJson,
} from "../base/json-object.js";
import { Refusal } from "./refusal.js";
import type { RouteContext } from "./route.js";
import {
  type FieldTable,
  flag,
  type Input,
  integer,
  list,
  type ParameterTable,
  pairs,
  type Schema,
  said,
  text,
} from "./schema.js";

type Parameter<Value> = Input<readonly string[], Value>;
type BodyField<Value> = Input<unknown, Value>;

export const parameter = {
  text: (about: string): Parameter<string> => ({
    schema: said(about, text),
    read: ([sent = ""]) => sent,
  }),
  count: (about: string): Parameter<number> => ({
    schema: said(about, { ...integer, minimum: 0 }),
    read([sent = ""], key) {
      if (/^\d{1,16}$/.test(sent) && isNonNegativeInteger(Number(sent))) return Number(sent);
      throw hasToBe(key, `a whole number from 0 to ${Number.MAX_SAFE_INTEGER}`);
    },
  }),
  pairs: (about: string): Parameter<Readonly<Record<string, string>>> => ({
    schema: said(about, list(text)),
    read: (sent, key) => Object.fromEntries(sent.map((pair) => splitPair(pair, key))),
  }),
};

export const field = {
  name: (): BodyField<string> => ({
    schema: text,
    isRequired: true,
    read(sent = "", key) {
      if (isText(sent) && sent !== "") return sent;
      throw hasToBe(key, sent === "" ? "a text that is not empty" : "a text");
    },
  }),
  text: (about?: string) => optionalField(said(about, text), "a text", isText),
  flag: (about?: string) => optionalField(said(about, flag), "true or false", isFlag),
  texts: (about: string) =>
    optionalField(said(about, list(text)), "a list of texts", isStringArray),
  pairs: (about: string) => optionalField(said(about, pairs), "an object of texts", isPairs),
  count(bounds: { readonly minimum: number; readonly maximum?: number }, about?: string) {
    const { minimum, maximum = Number.MAX_SAFE_INTEGER } = bounds;
    return optionalField(
      said(about, { ...integer, ...bounds }),
      `a whole number from ${minimum} to ${maximum}`,
      (sent): sent is number => isNonNegativeInteger(sent) && sent >= minimum && sent <= maximum,
    );
  },
};

export function byDefault<Value>(
  value: Value,
  { read, schema }: BodyField<Value | undefined>,
): BodyField<Value> {
  return { schema: { ...schema, default: value }, read: (sent, key) => read(sent, key) ?? value };
}

/**
 * Parses the query parameters. Rejects unknown parameters, and repeated ones unless they are lists.
 */
export function readParameters<Values>(
  c: RouteContext,
  table: ParameterTable<Values>,
): Partial<Values> {
  const given = new Map(Object.entries(c.req.queries()));
  const known = Object.keys(table) as (keyof Values & string)[];
  for (const [name, sent] of given) {
    const key = known.find((one) => one === name);
    if (key === undefined) throw new Refusal(400, "a parameter is not known", hintAt(known));
    if (sent.length > 1 && table[key].schema.type !== "array") {
      throw new Refusal(400, `${key} is given more than once`);
    }
  }
  const values: Partial<Values> = {};
  for (const key of known) {
    const sent = given.get(key);
    if (sent !== undefined) values[key] = table[key].read(sent, key);
  }
  return values;
}

/**
 * Parses the JSON body and rejects unknown fields. Returns a function that reads and validates one
 * field.
 */
export async function readFields<Values>(
  c: RouteContext,
  table: FieldTable<Values>,
): Promise<<Key extends keyof Values & string>(key: Key) => Values[Key]> {
  const body = parseJson(await readJsonText(c));
  if (body === undefined) throw new Refusal(400, "the body is no JSON");
  if (!isObject(body)) throw hasToBe("the body", "an object of JSON");
  if (Object.keys(body).some((key) => !Object.hasOwn(table, key))) {
    throw new Refusal(400, "the body has a field that is not known", hintAt(Object.keys(table)));
  }
  return (key) => table[key].read(getJsonField(body, key), key);
}

export async function readJsonText(c: RouteContext): Promise<string> {
  const type = c.env.incoming.headers["content-type"] ?? "";
  if (!/^application\/json *(?:;|$)/i.test(type)) {
    throw new Refusal(415, "the body has to be JSON", "Send Content-Type: application/json.");
  }
  const bytes = Buffer.from(await c.req.arrayBuffer());
  if (!isUtf8(bytes)) throw new Refusal(400, "the body is no UTF-8");
  return bytes.toString();
}

function optionalField<Value>(
  schema: Schema,
  what: string,
  fits: (sent: unknown) => sent is Value,
): BodyField<Value | undefined> {
  const read = (sent: unknown, key: string): Value | undefined => {
    if (sent === undefined || fits(sent)) return sent;
    throw hasToBe(key, what);
  };
  return { schema, read };
}

const isText = (sent: unknown) => typeof sent === "string";
const isFlag = (sent: unknown) => typeof sent === "boolean";
const isPairs = (sent: unknown): sent is Record<string, string> =>
  isObject(sent) && isStringArray(Object.values(sent));

function splitPair(pair: string, key: string): [string, string] {
  const split = pair.indexOf("=");
  if (split < 1) throw hasToBe(key, "KEY=VALUE");
  return [pair.slice(0, split), pair.slice(split + 1)];
}

function hintAt(known: readonly string[]): string {
  return known.length === 0 ? "There are none here." : `Known: ${known.join(", ")}.`;
}

function hasToBe(key: string, what: string): Refusal {
  return new Refusal(400, `${key} has to be ${what}`);
}
