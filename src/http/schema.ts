/** A JSON Schema or another fragment of the OpenAPI document. */
export type Schema = Readonly<Record<string, unknown>>;

/** A query parameter or body field, with its OpenAPI schema and its parser. */
export interface Input<Sent, Value> {
  readonly schema: Schema;
  readonly isRequired?: boolean;
  /** Parses and validates a raw value. Throws `HttpError` if it is invalid. */
  read(sent: Sent, key: string): Value;
}

/** Query parameter specs by name. Each parser receives all values given for its key. */
export type ParameterTable<Values> = {
  readonly [Key in keyof Values]: Input<readonly string[], Values[Key]>;
};

/** Body field specs by name. A JSON null is passed to the parser as undefined. */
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

/**
 * Returns the schema of an object with exactly these fields. A name that ends in `?` marks an
 * optional field.
 */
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
