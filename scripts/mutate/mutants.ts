import { type Node, parseSync, visitorKeys } from "oxc-parser";

/** One small change to a source file. */
export interface Mutant {
  readonly file: string;
  readonly line: number;
  /** The offsets of `original` in the file. */
  readonly start: number;
  readonly end: number;
  readonly original: string;
  /** The expression that replaces `original`, or undefined if `original` is a removed statement. */
  readonly replacement: string | undefined;
}

const operatorSwaps: Readonly<Record<string, readonly string[]>> = {
  "===": ["!=="],
  "!==": ["==="],
  "<": ["<=", ">="],
  "<=": ["<", ">"],
  ">": [">=", "<="],
  ">=": [">", "<"],
  "+": ["-"],
  "-": ["+"],
  "*": ["/"],
  "/": ["*"],
  "%": ["*"],
  "+=": ["-="],
  "-=": ["+="],
  "??=": ["="],
  "||=": ["="],
};

const methodSwaps = new Map([
  ["min", "max"],
  ["max", "min"],
  ["floor", "ceil"],
  ["ceil", "floor"],
  ["some", "every"],
  ["every", "some"],
  ["startsWith", "endsWith"],
  ["endsWith", "startsWith"],
]);

/** Methods that return a variant of their receiver, so the call can be left out. */
const removableMethods = new Set(["filter", "slice", "sort", "toSorted", "reverse", "trim"]);

/** Returns every mutant of a TypeScript file. Strings and debug log lines are not mutated. */
export function findMutants(file: string, source: string): Mutant[] {
  const { program, errors } = parseSync(file, source);
  if (errors[0] !== undefined) throw new Error(`${file}: ${errors[0].message}`);
  const mutants: Mutant[] = [];
  const text = (node: Node): string => source.slice(node.start, node.end);

  function add(node: Node, replacement: string | undefined): void {
    const { start, end } = node;
    const line = source.slice(0, start).split("\n").length;
    mutants.push({ file, line, start, end, original: text(node), replacement });
  }

  function visit(node: Node): void {
    if (isType(node) || isDebugLog(node, text)) return;
    if (isRemovable(node, text)) add(node, undefined);
    if (node.type === "IfStatement" || node.type === "ConditionalExpression") {
      add(node.test, "true");
      add(node.test, "false");
    }
    for (const replacement of listReplacements(node, text)) add(node, replacement);
    for (const child of listChildren(node)) visit(child);
  }

  visit(program);
  return mutants;
}

/**
 * Compiles all of `mutants` into `source`, each behind a call of `isMutantActive` with its number,
 * so that switching to another mutant needs no build (mutant schemata).
 */
export function instrument(source: string, mutants: ReadonlyMap<number, Mutant>): string {
  const opening = new Map<number, string>();
  const closing = new Map<number, string>();
  // A statement without a semicolon cannot occur in formatted code, so outer nodes are longer.
  const outermostFirst = [...mutants].sort(([, a], [, b]) => b.end - b.start - (a.end - a.start));
  for (const [id, { start, end, replacement }] of outermostFirst) {
    const [open, close] =
      replacement === undefined
        ? [`{ if (!isMutantActive(${id})) `, " }"]
        : [`(isMutantActive(${id}) ? (${replacement}) : `, ")"];
    opening.set(start, (opening.get(start) ?? "") + open);
    closing.set(end, close + (closing.get(end) ?? ""));
  }
  // The global is missing in child processes that a test starts.
  let output = "const isMutantActive = globalThis.isMutantActive ?? (() => false);\n";
  for (let offset = 0; offset <= source.length; offset += 1) {
    output += (closing.get(offset) ?? "") + (opening.get(offset) ?? "") + source.charAt(offset);
  }
  return output;
}

type SourceText = (node: Node) => string;

function listReplacements(node: Node, text: SourceText): string[] {
  switch (node.type) {
    case "BinaryExpression":
    case "AssignmentExpression":
      return (operatorSwaps[node.operator] ?? []).map(
        (operator) => `${text(node.left)} ${operator} ${text(node.right)}`,
      );
    case "LogicalExpression":
      return [text(node.left), text(node.right)];
    case "UnaryExpression":
      return node.operator === "!" || node.operator === "-" ? [text(node.argument)] : [];
    case "Literal":
      if (typeof node.value === "boolean") return [String(!node.value)];
      return typeof node.value === "number" ? [String(node.value * 10 || 1)] : [];
    case "CallExpression": {
      const { callee } = node;
      if (callee.type !== "MemberExpression" || callee.computed || callee.optional) return [];
      const [receiver, method] = [text(callee.object), text(callee.property)];
      if (removableMethods.has(method)) return [receiver];
      const swapped = methodSwaps.get(method);
      if (swapped === undefined) return [];
      return [`${receiver}.${swapped}(${node.arguments.map(text).join(", ")})`];
    }
    default:
      return [];
  }
}

function isRemovable(node: Node, text: SourceText): boolean {
  if (node.type === "ExpressionStatement") return !text(node).startsWith("super(");
  return node.type === "ThrowStatement" || (node.type === "ReturnStatement" && !node.argument);
}

function isType(node: Node): boolean {
  return node.type.startsWith("TS") && !node.type.endsWith("Expression");
}

function isDebugLog(node: Node, text: SourceText): boolean {
  return node.type === "ExpressionStatement" && /^[\w.#]*\blog\.debug\(/.test(text(node));
}

function listChildren(node: Node): Node[] {
  const fields = node as unknown as Record<string, Node | (Node | null)[] | null | undefined>;
  return (visitorKeys[node.type] ?? [])
    .filter((key) => key !== "key")
    .flatMap((key) => fields[key] ?? [])
    .filter((child) => child !== null);
}
