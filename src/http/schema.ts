/** A JSON Schema or another fragment of the OpenAPI document. */
export type Schema = Readonly<Record<string, unknown>>;

/** A query parameter or body field, with its OpenAPI schema and its parser. */
export interface InputSpec<Raw, Value> {
  readonly schema: Schema;
  readonly isRequired?: boolean;
  /** Parses and validates a raw value. Throws `HttpError` if it is invalid. */
  read(raw: Raw, key: string): Value;
}

/** Query parameter specs by name. Each parser receives all values given for its key. */
export type ParameterTable<Values> = {
  readonly [Key in keyof Values]: InputSpec<readonly string[], Values[Key]>;
};

/** Body field specs by name. A JSON null is passed to the parser as undefined. */
export type FieldTable<Values> = {
  readonly [Key in keyof Values]: InputSpec<unknown, Values[Key]>;
};

export const stringSchema: Schema = { type: "string" };
export const dateTimeSchema: Schema = { type: "string", format: "date-time" };
export const integerSchema: Schema = { type: "integer" };
export const numberSchema: Schema = { type: "number" };
export const booleanSchema: Schema = { type: "boolean" };
export const stringMapSchema: Schema = { type: "object", additionalProperties: stringSchema };

export const enumSchema = (...values: readonly string[]): Schema => ({
  type: "string",
  enum: values,
});
export const arraySchema = (items: Schema): Schema => ({ type: "array", items });
export const schemaRef = (name: string): Schema => ({ $ref: `#/components/schemas/${name}` });

export function withDescription(description: string | undefined, schema: Schema): Schema {
  return description === undefined ? schema : { ...schema, description };
}

export function nullable(schema: Schema): Schema {
  if ("$ref" in schema) return { oneOf: [schema, { type: "null" }] };
  return { ...schema, type: [schema.type, "null"] };
}

/**
 * Returns the schema of an object with exactly these fields. A name that ends in `?` marks an
 * optional field.
 */
export function objectSchema(fields: Readonly<Record<string, Schema>>): Schema {
  const properties = Object.entries(fields).map(([name, schema]) => [
    name.replace("?", ""),
    schema,
  ]);
  return {
    type: "object",
    properties: Object.fromEntries(properties),
    required: Object.keys(fields).filter((name) => !name.endsWith("?")),
    additionalProperties: false,
  };
}

export function responseSpec(
  description: string,
  schema: Schema,
  type = "application/json",
): Schema {
  return { description, content: { [type]: { schema } } };
}
