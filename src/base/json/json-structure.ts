/**
 * Maximum nesting depth of a JSON document. Real documents are less than ten levels deep, and
 * recursive code such as `JSON.stringify` overflows the stack at a few thousand.
 */
export const maxJsonDepth = 100;

/** A key that appears more than once in the same object. */
export interface DuplicateJsonKey {
  readonly key: string;
  /** The index of the previous occurrence, whose value `JSON.parse` discards. */
  readonly previous: number;
  readonly index: number;
}

/**
 * Returns the index of the first bracket that is nested deeper than {@link maxJsonDepth}, or
 * undefined if there is none. The text does not have to be valid JSON.
 */
export function findExcessiveNesting(text: string): number | undefined {
  let depth = 0;
  for (let index = 0; index < text.length; index += 1) {
    const character = text[index];
    if (character === '"') index = findClosingQuote(text, index);
    else if (character === "}" || character === "]") depth -= 1;
    else if (character === "{" || character === "[") depth += 1;
    if (depth > maxJsonDepth) return index;
  }
  return undefined;
}

/** Returns the repeated keys of all objects in `text`, which must be valid JSON. */
export function findDuplicateJsonKeys(text: string): DuplicateJsonKey[] {
  const duplicates: DuplicateJsonKey[] = [];
  /** The position of each key in the objects that are still open, innermost last. */
  const open: Map<string, number>[] = [];
  let lastString = { start: 0, end: 0 };
  for (let index = 0; index < text.length; index += 1) {
    const character = text[index];
    if (character === "{") open.push(new Map());
    else if (character === "}") open.pop();
    else if (character === '"') {
      lastString = { start: index, end: findClosingQuote(text, index) };
      index = lastString.end;
    } else if (character === ":") {
      const key = JSON.parse(text.slice(lastString.start, lastString.end + 1)) as string;
      const previous = open.at(-1)?.get(key);
      if (previous !== undefined) duplicates.push({ key, previous, index: lastString.start });
      open.at(-1)?.set(key, lastString.start);
    }
  }
  return duplicates;
}

function findClosingQuote(text: string, start: number): number {
  let index = start + 1;
  while (index < text.length && text[index] !== '"') index += text[index] === "\\" ? 2 : 1;
  return index;
}
