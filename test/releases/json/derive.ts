import { isInterfaceDeclaration, isTypeAliasDeclaration } from "typescript/ast";
import { createLiteralResolver } from "./assigned-literals.js";
import { type JsonOutput, jsonOutputs } from "./outputs.js";
import { locate, type Program, withProgram } from "./program.js";
import { describeType } from "./shape.js";
import { findJsonSites } from "./sites.js";

/** The public JSON of a release, derived from the types in its source code. */
export interface JsonSurface {
  /** One fact per line, sorted: `NAME | PATH: TYPE` or `NAME | PATH = "VALUE"`. */
  readonly lines: readonly string[];
  /**
   * Source locations in the CLI and the HTTP server that serialize a document not listed in
   * `jsonOutputs`.
   */
  readonly unlistedSites: readonly string[];
}

export function deriveJsonSurface(root: string): JsonSurface {
  return withProgram(root, (program) => {
    const { checker } = program;
    const assigned = createLiteralResolver(program);
    const lines = rpcTopics(program).flatMap((type) =>
      prefixFacts("RPC ask", describeType(checker, type, assigned)),
    );
    const unlistedSites: string[] = [];
    for (const { node, type } of findJsonSites(program)) {
      const location = locate(program, node);
      const shape = describeType(checker, type);
      const outputs = jsonOutputs.filter((output) => matches(output, location, shape));
      const facts = outputs.length === 0 ? [] : describeType(checker, type, assigned);
      lines.push(...outputs.flatMap(({ name }) => prefixFacts(name, facts)));
      const hasFields = shape.some((line) => /\.\w/.test(line));
      if (outputs.length === 0 && hasFields && /^src\/(cli|http)\//.test(location)) {
        unlistedSites.push(location);
      }
    }
    return { lines: [...new Set(lines)].sort(), unlistedSites };
  });
}

function matches(output: JsonOutput, location: string, shape: readonly string[]): boolean {
  return (
    [output.directory, output.formerDirectory].some((path) => path && location.startsWith(path)) &&
    output.identifiedBy.every((path) => shape.some((line) => line.startsWith(`${path}: `)))
  );
}

function prefixFacts(name: string, facts: readonly string[]): string[] {
  // The type of a document itself follows from its paths. The contents of the OpenAPI document are
  // recorded from a running agent, so only its top level is needed here.
  const pattern = name === "GET /v1/openapi.json" ? /^\.\w+: / : /^[^:]/;
  return facts.filter((fact) => pattern.test(fact)).map((fact) => `${name} | ${fact}`);
}

/**
 * The RPC server dispatches `ask` by topic name and serializes an untyped result, so the documents come from
 * the type that maps each topic to its request and response. Up to 0.5, that is an interface whose name varies.
 */
function rpcTopics({ checker, nodes }: Program) {
  const declaration =
    nodes.filter(isTypeAliasDeclaration).find(({ name }) => name.text === "IntrospectionMethods") ??
    nodes
      .filter(isInterfaceDeclaration)
      .find(({ members }) => members.some((it) => it.getText().includes('"handlers-log":')));
  return [(declaration && checker.getTypeAtLocation(declaration.name)) ?? []].flat();
}
