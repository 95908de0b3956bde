/** A directive in an nginx config file. */
export interface Directive {
  readonly name: string;
  /** The arguments, without quotes and escapes. */
  readonly args: readonly string[];
  /** Offsets of the name and of the character after the `;` or `{` that ends the arguments. */
  readonly start: number;
  readonly end: number;
  /** The directives between the braces. Empty for a simple directive. */
  readonly children: readonly Directive[];
}

/**
 * The names under which gossipd's markers appear among the directives. Their only argument is the
 * name of the managed block. No real directive can start with `#`.
 */
export const markerDirectives = { begin: "#begin", end: "#end" } as const;

/**
 * Matches a comment, a punctuation mark, a quoted string or a bare word. As in nginx
 * (ngx_conf_read_token), `#`, `}` and quotes are ordinary characters inside a word, and so is the
 * brace of `${name}`.
 */
const tokenPattern = /#[^\n]*|[;{}]|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?:\$\{|\\.|[^\s;{\\])+/gs;

/** Matches a brace in Lua code, or a comment or string that may contain one. */
const luaTokenPattern =
  /(?:--)?\[(=*)\[.*?\]\1\]|--[^\n]*|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[{}]/gs;

/**
 * Splits an nginx config file into directives. It knows the syntax but no directives, and accepts
 * any input, because nginx itself validates the file.
 */
export function parseNginxConfig(text: string): readonly Directive[] {
  const root: Directive[] = [];
  const enclosing: Directive[][] = [];
  let block = root;
  let words: string[] = [];
  let start = 0;
  const tokens = new RegExp(tokenPattern);
  for (let match = tokens.exec(text); match !== null; match = tokens.exec(text)) {
    const [token] = match;
    const end = tokens.lastIndex;
    if (token.startsWith("#")) {
      const [, kind, name = ""] = /^# gossipd (begin|end)(?:[ \t]+(\S+))?\s*$/.exec(token) ?? [];
      if (kind !== undefined)
        block.push({ name: `#${kind}`, args: [name], start: match.index, end, children: [] });
    } else if (token === "}") {
      block = enclosing.pop() ?? root;
      words = [];
    } else if (token === ";" || token === "{") {
      const [name = "", ...args] = words;
      const children: Directive[] = [];
      block.push({ name, args, start, end, children });
      words = [];
      if (token === ";") continue;
      if (name.endsWith("_by_lua_block")) {
        tokens.lastIndex = findLuaBlockEnd(text, end);
        continue;
      }
      enclosing.push(block);
      block = children;
    } else {
      if (words.length === 0) start = match.index;
      words.push(unquote(token));
    }
  }
  return root;
}

/** Returns the directives and all their descendants, in file order. */
export function flattenDirectives(directives: readonly Directive[]): readonly Directive[] {
  return directives.flatMap((directive) => [directive, ...flattenDirectives(directive.children)]);
}

/** Returns the first argument of the first directive called `name`. */
export function findArgument(directives: readonly Directive[], name: string): string | undefined {
  return directives.find((directive) => directive.name === name)?.args[0];
}

function unquote(token: string): string {
  const isQuoted = /^(["']).*\1$/s.test(token);
  return (isQuoted ? token.slice(1, -1) : token).replace(/\\(["'\\])/g, "$1");
}

/** Returns the offset after the brace that closes an OpenResty block whose code starts at `start`. */
function findLuaBlockEnd(text: string, start: number): number {
  const tokens = new RegExp(luaTokenPattern);
  tokens.lastIndex = start;
  for (let depth = 1; depth > 0;) {
    const token = tokens.exec(text)?.[0];
    if (token === undefined) return text.length;
    if (token === "{") depth += 1;
    if (token === "}") depth -= 1;
  }
  return tokens.lastIndex;
}
