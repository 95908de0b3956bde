// Declarations of JSON documents. One declaration yields the TypeScript type (`Infer`), the JSON
// Schema for the OpenAPI document and the parser. The API is a small subset of zod's, which is too
// large to load in every agent.
//
// Parsers drop unknown fields, so that they accept documents from newer releases. A field that older
// releases do not write must be optional or have a fallback.
import { isObject, tryParseJson } from "./json-object.ts";

/** A JSON Schema or another fragment of the OpenAPI document. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/** The `components.schemas` section of an OpenAPI document. */
export type Components = Record<string, JsonSchema>;

export type Infer<S> = S extends Schema<infer T> ? T : never;

export type Fields = Readonly<Record<string, Schema<unknown>>>;

/** The object type with these fields. A field is optional if its value can be undefined. */
export type InferFields<F> = Flatten<
  { readonly [K in keyof F as undefined extends Infer<F[K]> ? never : K]: Infer<F[K]> } & {
    readonly [K in keyof F as undefined extends Infer<F[K]> ? K : never]?: Infer<F[K]>;
  }
>;

type Flatten<T> = { [K in keyof T]: T[K] } & {};

/** The result of reading a value that does not match. Undefined is a valid result. */
const invalid = Symbol("invalid");

type Reader<T> = (value: unknown) => T | typeof invalid;

export class Schema<T> {
  /** Completes the error message "NAME must be ...". */
  readonly expected: string;
  readonly read: Reader<T>;
  /** Returns the JSON Schema, and adds the named schemas that it refers to to `components`. */
  readonly toJsonSchema: (components: Components) => JsonSchema;

  constructor(expected: string, read: Reader<T>, toJsonSchema: Schema<T>["toJsonSchema"]) {
    this.expected = expected;
    this.read = read;
    this.toJsonSchema = toJsonSchema;
  }

  /** Returns the parsed value, or undefined if `value` does not match. */
  parse(value: unknown): T | undefined {
    const result = this.read(value);
    return result === invalid ? undefined : result;
  }

  /** Like {@link parse}, for JSON text. */
  parseText(text: string): T | undefined {
    return this.parse(tryParseJson(text));
  }

  get nullable(): Schema<T | null> {
    const read = (value: unknown) => (value === null ? null : this.read(value));
    return new Schema<T | null>(this.expected, read, (components) => {
      const schema = this.toJsonSchema(components);
      if ("$ref" in schema) return { oneOf: [schema, { type: "null" }] };
      return { ...schema, type: [schema.type, "null"] };
    });
  }

  /** Allows the field to be absent. An invalid value is still rejected. */
  get optional(): Schema<T | undefined> {
    return this.#withReader((value) => (value === undefined ? undefined : this.read(value)));
  }

  /** Substitutes `fallback` for an absent field. An invalid value is still rejected. */
  withDefault(fallback: T): Schema<T> {
    const schema = this.#withReader((value) => (value === undefined ? fallback : this.read(value)));
    return schema.annotate({ default: fallback });
  }

  /** Substitutes `fallback` for a field that is absent or invalid, so that the rest is still used. */
  orElse(fallback: T): Schema<T> {
    return this.#withReader((value) => {
      const result = this.read(value);
      return result === invalid ? fallback : result;
    });
  }

  get orNull(): Schema<T | null> {
    return this.nullable.orElse(null);
  }

  get orUndefined(): Schema<T | undefined> {
    return this.optional.orElse(undefined);
  }

  /** Adds a condition that the JSON Schema does not express. */
  refine(isValid: (value: T) => boolean, expected = this.expected): Schema<T> {
    const { read } = this.transform((value) => (isValid(value) ? value : undefined));
    return new Schema(expected, read, this.toJsonSchema);
  }

  /** Converts the parsed value. `convert` rejects a value by returning undefined. */
  transform<U>(convert: (value: T) => U | undefined): Schema<U> {
    return this.#withReader((value) => {
      const result = this.read(value);
      return result === invalid ? invalid : (convert(result) ?? invalid);
    });
  }

  describe(description: string): Schema<T> {
    return this.annotate({ description });
  }

  /** Adds keywords to the JSON Schema. They have no effect on the parser. */
  annotate(keywords: JsonSchema): Schema<T> {
    const toJsonSchema = (components: Components) => ({
      ...this.toJsonSchema(components),
      ...keywords,
    });
    return new Schema(this.expected, this.read, toJsonSchema);
  }

  #withReader<U>(read: Reader<U>): Schema<U> {
    return new Schema(this.expected, read, this.toJsonSchema);
  }
}

function primitive<T>(expected: string, schema: JsonSchema, accepts: (value: unknown) => boolean) {
  const read = (value: unknown) => (accepts(value) ? (value as T) : invalid);
  return new Schema<T>(expected, read, () => schema);
}

function ofType<T>(type: "string" | "number" | "boolean", expected: string): Schema<T> {
  return primitive(expected, { type }, (value) => typeof value === type);
}

export const string = ofType<string>("string", "a string");
export const number = ofType<number>("number", "a number");
export const boolean = ofType<boolean>("boolean", "true or false");
export const integer = primitive<number>("an integer", { type: "integer" }, Number.isSafeInteger);
export const unknown = primitive<unknown>("a value", {}, () => true);
export const count = integer.refine((value) => value >= 0, "a non-negative integer");
export const nonEmptyString = string.refine((text) => text !== "", "a non-empty string");

/** A time in ISO 8601 format, in UTC. */
export const dateTime = string.annotate({ format: "date-time" });

/** The value `true`, for a flag that is omitted instead of being false. */
export const onlyTrue = primitive<true>("true", { type: "boolean" }, (value) => value === true);

export function integerInRange(minimum: number, maximum?: number): Schema<number> {
  const limit = maximum ?? Number.MAX_SAFE_INTEGER;
  return integer
    .refine((value) => value >= minimum && value <= limit, `an integer from ${minimum} to ${limit}`)
    .annotate({ minimum, maximum });
}

export function oneOf<const T extends string>(...values: readonly T[]): Schema<T> {
  const expected = `${values.slice(0, -1).join(", ")} or ${values.at(-1)}`;
  const accepts = (value: unknown) => values.includes(value as T);
  return primitive(expected, { type: "string", enum: values }, accepts);
}

/** An array that is rejected if any item is invalid. */
export function array<T>(item: Schema<T>, expected = "an array"): Schema<readonly T[]> {
  const read = (value: unknown) => {
    const items = Array.isArray(value) ? value.map(item.read) : [invalid];
    return items.includes(invalid) ? invalid : (items as T[]);
  };
  return new Schema<readonly T[]>(expected, read, (components) => ({
    type: "array",
    items: item.toJsonSchema(components),
  }));
}

/** An array whose invalid items are skipped. Only the first `maxItems` items are read. */
export function lenientArray<T>(item: Schema<T>, maxItems?: number): Schema<readonly T[]> {
  const read = (value: unknown) => {
    if (!Array.isArray(value)) return invalid;
    const items = value.slice(0, maxItems).map(item.read);
    return items.filter((result): result is T => result !== invalid);
  };
  return new Schema<readonly T[]>("an array", read, array(item).toJsonSchema);
}

export const strings = array(string, "an array of strings");

export const stringRecord = primitive<Readonly<Record<string, string>>>(
  "an object with string values",
  { type: "object", additionalProperties: { type: "string" } },
  (value) => isObject(value) && Object.values(value).every((item) => typeof item === "string"),
);

/** An object that is read as a map. Values that are not strings are skipped. */
export const lenientStringMap = new Schema<ReadonlyMap<string, string>>(
  "an object",
  (value) => {
    if (!isObject(value)) return invalid;
    const entries = Object.entries(value);
    return new Map(entries.filter((pair): pair is [string, string] => typeof pair[1] === "string"));
  },
  stringRecord.toJsonSchema,
);

export function object<F extends Fields>(fields: F): Schema<InferFields<F>> {
  const read = (value: unknown) => {
    const result = isObject(value) ? readFields(fields, value) : undefined;
    return typeof result === "object" ? result : invalid;
  };
  return new Schema("an object", read, (components) => {
    const properties = Object.entries(fields).map(
      ([key, field]) => [key, field.toJsonSchema(components), field.read(undefined)] as const,
    );
    const required = properties.filter(
      ([, schema, ifAbsent]) => ifAbsent !== undefined && !("default" in schema),
    );
    return {
      type: "object",
      properties: Object.fromEntries(properties),
      required: required.map(([key]) => key),
      additionalProperties: false,
    };
  });
}

/** An array whose elements are read as the fields of an object, in the order of `fields`. */
export function tuple<F extends Fields>(fields: F): Schema<InferFields<F>> {
  const [keys, schema] = [Object.keys(fields), object(fields)];
  return array(unknown).transform((items) =>
    schema.parse(Object.fromEntries(keys.map((key, index) => [key, items[index]]))),
  );
}

/** Parses the fields of a request. Throws the result of `createError` for the first invalid one. */
export function parseFields<F extends Fields>(
  fields: F,
  value: object,
  createError: (key: string, expected: string) => Error,
): InferFields<F> {
  const result = readFields(fields, value);
  if (typeof result === "object") return result;
  throw createError(result, (fields[result] as Schema<unknown>).expected);
}

/** Returns the parsed fields, or the key of the first one that is invalid. */
function readFields<F extends Fields>(fields: F, value: object): InferFields<F> | string {
  const result: Record<string, unknown> = {};
  for (const [key, { read }] of Object.entries(fields)) {
    const field = read(Object.hasOwn(value, key) ? Reflect.get(value, key) : undefined);
    if (field === invalid) return key;
    if (field !== undefined) result[key] = field;
  }
  return result as InferFields<F>;
}

/** A value that is parsed by the first of the choices that it matches. */
export function anyOf<S extends Schema<unknown>[]>(...choices: S): Schema<Infer<S[number]>> {
  const read = (value: unknown) => {
    for (const choice of choices) {
      const result = choice.read(value);
      if (result !== invalid) return result;
    }
    return invalid;
  };
  const expected = choices.map((choice) => choice.expected).join(" or ");
  return new Schema(expected, read as Reader<Infer<S[number]>>, (components) => ({
    anyOf: choices.map((choice) => choice.toJsonSchema(components)),
  }));
}

/** Lists `schema` in the OpenAPI document's components. The name is part of the public API. */
export function named<T>(name: string, schema: Schema<T>): Schema<T> {
  return new Schema(schema.expected, schema.read, (components) => {
    components[name] ??= schema.toJsonSchema(components);
    return { $ref: `#/components/schemas/${name}` };
  });
}

/** Declares a {@link named} object. */
export function component<F extends Fields>(name: string, description: string, fields: F) {
  return named(name, object(fields).describe(description));
}
