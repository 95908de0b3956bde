/** A JSON Schema, or another piece of the OpenAPI document. */
export type Schema = Readonly<Record<string, unknown>>;

/** A parameter or a field of a body: what the document says of it, and how the server reads it. */
export interface Input<Sent, Value> {
  readonly schema: Schema;
  readonly isRequired?: boolean;
  /** Throws Refusal. */
  read(sent: Sent, key: string): Value;
}

/** Each reads all values that stand behind the question mark with its key. */
export type ParameterTable<Values> = {
  readonly [Key in keyof Values]: Input<readonly string[], Values[Key]>;
};

/** Each reads undefined for null as well. */
export type FieldTable<Values> = { readonly [Key in keyof Values]: Input<unknown, Values[Key]> };

export const text: Schema = { type: "string" };
export const time: Schema = { type: "string", format: "date-time" };
export const integer: Schema = { type: "integer" };
export const number: Schema = { type: "number" };
export const flag: Schema = { type: "boolean" };
export const pairs: Schema = { type: "object", additionalProperties: text };

export const oneOf = (...values: readonly string[]): Schema => ({ type: "string", enum: values });
export const list = (items: Schema): Schema => ({ type: "array", items });
export const ref = (name: string): Schema => ({ $ref: `#/components/schemas/${name}` });

export function said(description: string | undefined, schema: Schema): Schema {
  return description === undefined ? schema : { ...schema, description };
}

export function orNull(schema: Schema): Schema {
  if ("$ref" in schema) return { oneOf: [schema, { type: "null" }] };
  return { ...schema, type: [schema.type, "null"] };
}

/** An object with these fields and no others; a field whose name ends with `?` may be missing. */
export function record(fields: Readonly<Record<string, Schema>>): Schema {
  const properties = Object.entries(fields).map(([name, one]) => [name.replace("?", ""), one]);
  return {
    type: "object",
    properties: Object.fromEntries(properties),
    required: Object.keys(fields).filter((name) => !name.endsWith("?")),
    additionalProperties: false,
  };
}

export function response(description: string, schema: Schema, type = "application/json"): Schema {
  return { description, content: { [type]: { schema } } };
}
