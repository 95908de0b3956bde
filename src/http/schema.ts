/** A JSON Schema or another fragment of the OpenAPI document. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/** A query parameter or body field, with its OpenAPI schema and its parser. */
export interface RequestInputSpec<Raw, Value> {
  readonly schema: JsonSchema;
  readonly isRequired?: boolean;
  /** Parses and validates a raw value. Throws `HttpError` if it is invalid. */
  read(raw: Raw, key: string): Value;
}

/** Query parameter specs by name. Each parser receives all values given for its key. */
export type QueryParameterSpecs<Values> = {
  readonly [Key in keyof Values]: RequestInputSpec<readonly string[], Values[Key]>;
};

/** Body field specs by name. A JSON null is passed to the parser as undefined. */
export type BodyFieldSpecs<Values> = {
  readonly [Key in keyof Values]: RequestInputSpec<unknown, Values[Key]>;
};

export const stringSchema: JsonSchema = { type: "string" };
export const dateTimeSchema: JsonSchema = { type: "string", format: "date-time" };
export const integerSchema: JsonSchema = { type: "integer" };
export const numberSchema: JsonSchema = { type: "number" };
export const booleanSchema: JsonSchema = { type: "boolean" };
export const stringMapSchema: JsonSchema = { type: "object", additionalProperties: stringSchema };

export const enumSchema = (...values: readonly string[]): JsonSchema => ({
  type: "string",
  enum: values,
});
export const arraySchema = (items: JsonSchema): JsonSchema => ({ type: "array", items });
export const schemaRef = (name: string): JsonSchema => ({ $ref: `#/components/schemas/${name}` });

export function withDescription(description: string | undefined, schema: JsonSchema): JsonSchema {
  return description === undefined ? schema : { ...schema, description };
}

export function nullableSchema(schema: JsonSchema): JsonSchema {
  if ("$ref" in schema) return { oneOf: [schema, { type: "null" }] };
  return { ...schema, type: [schema.type, "null"] };
}

/**
 * Returns the schema of an object with exactly these fields. A name that ends in `?` marks an
 * optional field.
 */
export function objectSchema(fields: Readonly<Record<string, JsonSchema>>): JsonSchema {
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

export function createOpenApiResponse(
  description: string,
  schema: JsonSchema,
  type = "application/json",
): JsonSchema {
  return { description, content: { [type]: { schema } } };
}
