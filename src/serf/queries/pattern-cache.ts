import { RE2JS } from "re2js";
import { setLruEntry } from "../../base/collections.ts";

/**
 * Maximum expression length. It matches Serf's default size limit for a whole query, including its
 * filters.
 */
const maxExpressionLength = 1_024;

/** Maximum cost of one expression, as estimated by {@link estimateRegexCost}. */
const maxExpressionCost = 2_048;

/** Expressions above this cost are not cached, because matching one can allocate megabytes. */
const maxCachedCost = 256;

/** Capacity of the cache. Monitoring systems send the same expressions repeatedly. */
const maxCachedPatterns = 32;

/** A compiled regular expression in RE2 syntax. */
export interface CompiledPattern {
  /** Returns true if the pattern matches anywhere in `text`. */
  test(text: string): boolean;
}

/**
 * Compiles and caches regular expressions received from peers. RE2 matches in linear time, which
 * rules out catastrophic backtracking, and this class limits the size of the compiled program.
 */
export class PatternCache {
  /** An LRU cache of up to {@link maxCachedPatterns} entries. */
  readonly #compiled = new Map<string, CompiledPattern | undefined>();

  /** Returns undefined if `expression` is invalid or too expensive. */
  compile(expression: string): CompiledPattern | undefined {
    const cost = estimateRegexCost(expression);
    if (cost > maxExpressionCost) return undefined;
    if (cost > maxCachedCost) return tryCompile(expression);
    const isCached = this.#compiled.has(expression);
    const pattern = isCached ? this.#compiled.get(expression) : tryCompile(expression);
    setLruEntry(this.#compiled, expression, pattern, maxCachedPatterns);
    return pattern;
  }
}

/**
 * Matches simple expressions: word characters, dots and dashes with optional anchors. They have no
 * repetition or alternation, so they cannot backtrack.
 */
const plainExpression = /^\^?[\w.-]{0,64}\$?$/;

/**
 * Compiles an RE2 expression, and throws if it is invalid. Simple expressions, such as a plain name
 * or role, use the native RegExp, because loading RE2 adds about 2 MB of memory to the agent.
 */
export function compileRe2Pattern(expression: string): CompiledPattern {
  if (!plainExpression.test(expression)) return RE2JS.compile(expression);
  // In Node.js 26, `[^\n]$` misses a final character outside the BMP, such as an emoji. A lookahead
  // for the end of the text does not.
  const source = expression.replaceAll(".", "[^\\n]").replace("$", "(?![^])");
  return new RegExp(source, "u");
}

function tryCompile(expression: string): CompiledPattern | undefined {
  try {
    return compileRe2Pattern(expression);
  } catch {
    // Treat any RE2 error as an invalid expression.
    return undefined;
  }
}

/**
 * Estimates the number of instructions that `expression` compiles to: one per character, multiplied
 * by any enclosing counted repetitions. RE2 itself accepts `(...){1000}` around a group of any
 * size, which can take seconds to compile. Returns Infinity if the expression is too long.
 */
export function estimateRegexCost(expression: string): number {
  if (expression.length > maxExpressionLength) return Number.POSITIVE_INFINITY;
  /** The cost accumulated before each open group, innermost last. */
  const outerCosts: number[] = [];
  let total = 0;
  let last = 0;
  for (const [token] of expression.matchAll(tokens)) {
    const repeat = countedRepeat.exec(token);
    if (repeat !== null) {
      const times = Math.max(Number(repeat[1]), Number(repeat[2] ?? 0), 1);
      total += last * (times - 1);
      last *= times;
    } else if (token === "(") {
      outerCosts.push(total);
      total = 0;
    } else if (token === ")") {
      last = total + 1;
      total = last + (outerCosts.pop() ?? 0);
    } else {
      last = token.startsWith("\\Q") ? token.length : 1;
      total += last;
    }
  }
  return outerCosts.reduce((sum, outer) => sum + outer, total);
}

/**
 * Matches one token: a quoted literal, an escape, a character class, a counted repetition or a
 * single character.
 */
const tokens =
  /\\Q[\s\S]*?(?:\\E|$)|\\[\s\S]|\[\^?\]?(?:\[:\^?[a-z]*:\]|\\[\s\S]|[^\]\\])*\]|\{\d+(?:,\d*)?\}|[\s\S]/g;

const countedRepeat = /^\{(\d+)(?:,(\d*))?\}$/;
