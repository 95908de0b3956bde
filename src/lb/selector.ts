import { OperatorError } from "../base/errors.js";

/**
 * Selects the members of a pool by their tags. All terms must match, as in `role=web,zone in
 * (a|b),!lb=off,app`.
 */
export interface Selector {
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
export function parseSelector(text: string): Selector {
  return new SelectorReader(text).read();
}

/** Returns true if `tags` satisfy every term of the selector. */
export function selects(selector: Selector, tags: ReadonlyMap<string, string>): boolean {
  return selector.terms.every(({ tag, values, negated }) => {
    const value = tags.get(tag);
    const holds = value !== undefined && (values === undefined || values.has(value));
    return holds !== negated;
  });
}

const tagPattern = /[A-Za-z0-9_.:/-]+/y;
const bareValuePattern = /[^\s,|()"=!]+/y;
const quotedValuePattern = /"((?:[^"\\]|\\["\\])*)"/y;

/**
 * Recursive-descent parser for selectors. Whitespace is skipped after each token, so the position
 * is always at a token or at the end of the input.
 */
class SelectorReader {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  read(): Selector {
    this.#pass(0);
    if (this.#take("*")) {
      if (this.#at < this.#text.length) this.#fail('"*" means every member and stands alone');
      return { terms: [], text: this.#text };
    }
    const terms = [this.#term()];
    while (this.#at < this.#text.length) {
      if (!this.#take(",")) this.#fail('expected "," between two terms');
      terms.push(this.#term());
    }
    return { terms, text: this.#text };
  }

  #term(): SelectorTerm {
    const negated = this.#take("!");
    const tag = this.#match(tagPattern)?.[0] ?? this.#fail("expected the name of a tag");
    if (this.#take("!=")) return { tag, values: this.#single(), negated: !negated };
    if (this.#take("=")) return { tag, values: this.#single(), negated };
    if (this.#match(/in(?=[\s(]|$)/y) !== undefined) return { tag, values: this.#list(), negated };
    return { tag, values: undefined, negated };
  }

  #single(): ReadonlySet<string> {
    const value = this.#value();
    if (this.#text[this.#at] === "|")
      this.#fail('several values are written "tag in (one|another)"');
    return new Set([value]);
  }

  #list(): ReadonlySet<string> {
    if (!this.#take("(")) this.#fail('expected "(" after "in"');
    const values = new Set([this.#value()]);
    while (!this.#take(")")) {
      if (!this.#take("|") && !this.#take(",")) this.#fail('expected "|" or ")" after a value');
      values.add(this.#value());
    }
    return values;
  }

  #value(): string {
    const quoted = this.#match(quotedValuePattern)?.[1]?.replaceAll(/\\(.)/g, "$1");
    return (
      quoted ??
      this.#match(bareValuePattern)?.[0] ??
      this.#fail('expected a value; one that is empty or holds blanks or ,|()"=! stands in quotes')
    );
  }

  #take(token: string): boolean {
    if (!this.#text.startsWith(token, this.#at)) return false;
    this.#pass(token.length);
    return true;
  }

  #match(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text);
    if (found === null) return undefined;
    this.#pass(found[0].length);
    return found;
  }

  #pass(length: number): void {
    this.#at += length;
    while (/\s/.test(this.#text.charAt(this.#at))) this.#at += 1;
  }

  #fail(problem: string): never {
    const rest = this.#text.slice(this.#at, this.#at + 20);
    const found = rest === "" ? "the end" : JSON.stringify(rest);
    throw new OperatorError(
      `selector ${JSON.stringify(this.#text)}, column ${this.#at + 1}: ${problem}, found ${found}; a selector looks like role=web,zone in (a|b),!lb=off`,
    );
  }
}
