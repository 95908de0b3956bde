import { OperatorError } from "../../base/errors.js";

/**
 * Selects the members of a pool by their tags. All terms must match, as in `role=web,zone in
 * (a|b),!lb=off,app`.
 */
export interface TagSelector {
  readonly terms: readonly SelectorTerm[];
  /** The selector's source text. */
  readonly text: string;
}

interface SelectorTerm {
  readonly tag: string;
  /** The accepted values, or undefined if the tag only has to exist. */
  readonly values: ReadonlySet<string> | undefined;
  readonly negated: boolean;
}

/**
 * Parses a selector. A term is `tag`, `tag=value`, `tag!=value` or `tag in (value|value)`, and a
 * leading `!` negates it. `*` alone matches every member. Values that contain whitespace or
 * `,|()"=` must be quoted. Throws OperatorError with the column of a syntax error.
 */
export function parseSelector(text: string): TagSelector {
  return new SelectorParser(text).parse();
}

/** Returns true if `tags` satisfy every term of the selector. */
export function matchesSelector(selector: TagSelector, tags: ReadonlyMap<string, string>): boolean {
  return selector.terms.every(({ tag, values, negated }) => {
    const value = tags.get(tag);
    const matches = value !== undefined && (values === undefined || values.has(value));
    return matches !== negated;
  });
}

const tagPattern = /[A-Za-z0-9_.:/-]+/y;
const bareValuePattern = /[^\s,|()"=!]+/y;
const quotedValuePattern = /"((?:[^"\\]|\\["\\])*)"/y;

/**
 * Recursive-descent parser for selectors. Whitespace is skipped after each token, so the position
 * is always at a token or at the end of the input.
 */
class SelectorParser {
  readonly #text: string;
  #position = 0;

  constructor(text: string) {
    this.#text = text;
  }

  parse(): TagSelector {
    this.#advance(0);
    if (this.#consume("*")) {
      if (this.#position < this.#text.length)
        this.#fail('"*" matches every member and cannot be combined with other terms');
      return { terms: [], text: this.#text };
    }
    const terms = [this.#parseTerm()];
    while (this.#position < this.#text.length) {
      if (!this.#consume(",")) this.#fail('expected "," between terms');
      terms.push(this.#parseTerm());
    }
    return { terms, text: this.#text };
  }

  #parseTerm(): SelectorTerm {
    const negated = this.#consume("!");
    const tag = this.#match(tagPattern)?.[0] ?? this.#fail("expected a tag name");
    if (this.#consume("!=")) return { tag, values: this.#parseSingleValue(), negated: !negated };
    if (this.#consume("=")) return { tag, values: this.#parseSingleValue(), negated };
    if (this.#match(/in(?=[\s(]|$)/y) !== undefined)
      return { tag, values: this.#parseValueList(), negated };
    return { tag, values: undefined, negated };
  }

  #parseSingleValue(): ReadonlySet<string> {
    const value = this.#parseValue();
    if (this.#text[this.#position] === "|")
      this.#fail('use "tag in (a|b)" to match several values');
    return new Set([value]);
  }

  #parseValueList(): ReadonlySet<string> {
    if (!this.#consume("(")) this.#fail('expected "(" after "in"');
    const values = new Set([this.#parseValue()]);
    while (!this.#consume(")")) {
      if (!this.#consume("|") && !this.#consume(","))
        this.#fail('expected "|" or ")" after a value');
      values.add(this.#parseValue());
    }
    return values;
  }

  #parseValue(): string {
    const quoted = this.#match(quotedValuePattern)?.[1]?.replaceAll(/\\(.)/g, "$1");
    return (
      quoted ??
      this.#match(bareValuePattern)?.[0] ??
      this.#fail('expected a value (quote it if it is empty or contains spaces or any of ,|()"=!)')
    );
  }

  #consume(token: string): boolean {
    if (!this.#text.startsWith(token, this.#position)) return false;
    this.#advance(token.length);
    return true;
  }

  #match(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#position;
    const match = pattern.exec(this.#text);
    if (match === null) return undefined;
    this.#advance(match[0].length);
    return match;
  }

  #advance(length: number): void {
    this.#position += length;
    while (/\s/.test(this.#text.charAt(this.#position))) this.#position += 1;
  }

  #fail(problem: string): never {
    const rest = this.#text.slice(this.#position, this.#position + 20);
    const actual = rest === "" ? "end of input" : JSON.stringify(rest);
    throw new OperatorError(
      `invalid selector ${JSON.stringify(this.#text)} at column ${this.#position + 1}: ${problem}, found ${actual} (example: role=web,zone in (a|b),!lb=off)`,
    );
  }
}
