import {
  type CallExpression,
  isCallExpression,
  isFunctionLikeDeclaration,
  isIdentifier,
  isParameterDeclaration,
  isPropertyAccessExpression,
  isVariableDeclaration,
  type Node,
} from "typescript/ast";
import type { Checker, Type } from "typescript/sync";
import type { Program } from "./program.js";
import { isOpaque } from "./shape.js";

/** An expression whose value is serialized as JSON. An expression of a union type is one site per member. */
export interface JsonSite {
  readonly node: Node;
  readonly type: Type;
}

/**
 * Finds every expression that is passed to `JSON.stringify`, `Response.json` or Hono's `c.json`. A function
 * that passes an untyped parameter on to one of these is a serializer too, so its callers are searched in turn.
 * No name from `src` appears here, so the search works for any release.
 */
export function findJsonSites(program: Program): JsonSite[] {
  const { checker, nodes } = program;
  const calls = nodes.filter(isCallExpression);
  // The set grows while it is iterated.
  const queue = new Set<Node>(
    calls.filter(isBuiltInSerializer).flatMap((call) => call.arguments[0] ?? []),
  );
  const sites: JsonSite[] = [];
  for (const node of queue) {
    const type = resolveType(checker, node);
    if (type === undefined) continue;
    const passed = isOpaque(checker, type) ? findPassedArguments(program, calls, node) : [];
    const documents = type.isUnionType() ? type.getTypes() : [type];
    if (passed.length === 0) sites.push(...documents.map((member) => ({ node, type: member })));
    for (const argument of passed) queue.add(argument);
  }
  return sites;
}

function isBuiltInSerializer({ expression }: CallExpression): boolean {
  return isPropertyAccessExpression(expression) && /^(stringify|json)$/.test(expression.name.text);
}

/** Keeps a generic `Events[Name]`, which the checker would replace with a union that has lost the names. */
function resolveType(checker: Checker, node: Node): Type | undefined {
  const symbol = isIdentifier(node) ? checker.getSymbolAtLocation(node) : undefined;
  const declared = symbol && checker.getTypeOfSymbol(symbol);
  return declared?.isIndexedAccessType() ? declared : checker.getTypeAtLocation(node);
}

/** If `node` names a parameter, returns the arguments that callers pass for it. */
function findPassedArguments({ checker }: Program, calls: readonly CallExpression[], node: Node) {
  const parameter = isIdentifier(node)
    ? checker.getSymbolAtLocation(node)?.valueDeclaration?.resolve()
    : undefined;
  if (parameter === undefined || !isParameterDeclaration(parameter)) return [];
  const owner = parameter.parent;
  if (!isFunctionLikeDeclaration(owner)) return [];
  const index = owner.parameters.indexOf(parameter);
  // Resolving every call in `src` would type-check the whole program, so filter the candidates by
  // name first.
  const names = findCallNames(owner, calls);
  return calls
    .filter((call) => names.includes(calleeName(call)))
    .filter((call) => checker.getResolvedSignature(call)?.declaration?.resolve() === owner)
    .flatMap((call) => call.arguments[index] ?? []);
}

/**
 * Returns the names under which a function is called. For a closure returned by a factory, these
 * are the variables it is assigned to.
 */
function findCallNames(callee: Node, calls: readonly CallExpression[]): string[] {
  const name = declaredName(callee) ?? declaredName(callee.parent);
  if (name !== undefined) return [name];
  let factory = callee.parent;
  while (factory !== undefined && !isFunctionLikeDeclaration(factory)) factory = factory.parent;
  const factoryName = factory && declaredName(factory);
  return calls
    .filter((call) => calleeName(call) === factoryName && isVariableDeclaration(call.parent))
    .flatMap((call) => declaredName(call.parent) ?? []);
}

function declaredName(node: Node): string | undefined {
  return (node as { name?: { text?: string } }).name?.text;
}

function calleeName({ expression }: CallExpression): string {
  if (isPropertyAccessExpression(expression)) return expression.name.text;
  return isIdentifier(expression) ? expression.text : "";
}
