import { openapi } from "../../../support/http/openapi-validation.ts";
import recordedExamples from "./http-examples.json" with { type: "json" };
import { blocks, code, codeBlock, prose, type Sections, sentence, table } from "./markdown.ts";

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly enum?: readonly string[];
  readonly items?: Schema;
  readonly description?: string;
  readonly default?: unknown;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
}

interface Operation {
  readonly summary: string;
  readonly parameters?: readonly {
    readonly name: string;
    readonly in: string;
    readonly description?: string;
    readonly schema: Schema;
  }[];
  readonly requestBody?: { readonly content: { readonly "application/json": { schema: Schema } } };
  readonly responses: Readonly<Record<string, { readonly description: string }>>;
}

interface Example {
  readonly query?: string;
  readonly body?: unknown;
  /** A JSON value, or the text of a response that is not JSON. */
  readonly response: unknown;
}

/** Responses recorded from a two-member cluster, by method and path. A test checks their schemas. */
export const examples: Readonly<Record<string, Example>> = recordedExamples;

const paths = openapi.paths as unknown as Record<string, Record<string, Operation>>;
const schemas = openapi.components.schemas as Readonly<Record<string, Schema>>;

export const endpoints = Object.entries(paths).flatMap(([path, operations]) =>
  Object.entries(operations).map(([verb, operation]) => {
    const method = verb.toUpperCase();
    return { name: `${method} ${path}`, method, path, operation };
  }),
);

export function renderHttpApi(): Sections {
  const links = endpoints.map(
    ({ name }) =>
      `- [${code(name)}](#${name.toLowerCase().replaceAll(/[/.]/g, "").replace(" ", "-")})`,
  );
  return {
    index: links.join("\n"),
    endpoints: blocks(...endpoints.map(renderEndpoint)),
  };
}

function renderEndpoint({ name, path, operation }: (typeof endpoints)[number]): string {
  const { parameters = [], requestBody, responses, summary } = operation;
  const { $ref = "" } = requestBody?.content["application/json"].schema ?? {};
  const { properties = {}, required = [] } = schemas[$ref.replace(/.*\//, "")] ?? {};
  const parameterRows = parameters.map((parameter) => [
    `${code(parameter.name)}${parameter.in === "header" ? " (header)" : ""}`,
    formatType(parameter.schema),
    prose(parameter.description ?? parameter.schema.description ?? ""),
  ]);
  const fieldRows = Object.entries(properties).map(([field, schema]) => [
    `${code(field)}${required.includes(field) ? " (required)" : ""}`,
    formatType(schema),
    [
      prose(schema.description ?? ""),
      "default" in schema ? `Default: ${code(JSON.stringify(schema.default))}.` : "",
    ]
      .join(" ")
      .trim(),
  ]);
  const errors = Object.keys(responses).filter((status) => status !== "200");
  const example = examples[name];
  return blocks(
    `## ${name}`,
    prose(sentence(summary)),
    table(["Parameter", "Type", "Description"], parameterRows),
    table(["Body field", "Type", "Description"], fieldRows),
    `- Status 200: ${prose(responses[200]?.description ?? "")}\n- [Error statuses](#errors): ${errors.join(", ")}`,
    example && renderExample(path, example),
  );
}

function formatType({ enum: values, items, maximum, minimum, type }: Schema): string {
  if (values !== undefined) return values.map(code).join(", ");
  if (items !== undefined) return `array of ${formatType(items)}s`;
  return maximum === undefined ? `${type}` : `${type}, ${minimum} to ${maximum}`;
}

function renderExample(path: string, { body, query, response }: Example): string {
  const url = `http://127.0.0.1:7380${path}`;
  const command =
    body === undefined
      ? `curl ${path === "/v1/events" ? "-sN" : "-s"} ${query === undefined ? url : `'${url}?${query}'`}`
      : `curl -s ${url} -d '${JSON.stringify(body)}' \\\n  -H "Authorization: Bearer $GOSSIPD_HTTP_TOKEN" -H 'Content-Type: application/json'`;
  return blocks(
    `<!-- test skip: the response is checked against the OpenAPI document -->\n${codeBlock("sh", command)}`,
    typeof response === "string"
      ? codeBlock("text", response)
      : codeBlock("json", JSON.stringify(response, undefined, 2)),
  );
}
