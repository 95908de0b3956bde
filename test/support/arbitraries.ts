import * as fc from "fast-check";

/**
 * Generates a character from any Unicode plane, including control characters. fast-check's built-in
 * `binary` unit is avoided because it takes a second of CPU time to initialise in each process.
 */
export const anyCharacter = fc
  .integer({ min: 0, max: 0x10_ffff - 0x800 })
  .map((code) => String.fromCodePoint(code < 0xd800 ? code : code + 0x800));

/**
 * Generates one of the valid `samples` with up to two values replaced or removed. Arbitrary JSON is
 * almost never valid, so it would test only a parser's first check.
 */
export function mutatedJson(...samples: readonly unknown[]): fc.Arbitrary<unknown> {
  const replacement = fc.oneof(
    fc.jsonValue({ maxDepth: 2 }),
    fc.constantFrom(undefined, -1, 0, 0.5, 1, Number.MAX_SAFE_INTEGER, "", "__proto__"),
  );
  const mutations = fc.array(fc.tuple(fc.nat(), replacement), { maxLength: 2 });
  return fc
    .tuple(fc.constantFrom(...samples), mutations)
    .map(([sample, changes]) =>
      changes.reduce(
        (value, [position, next]) => replaceNestedValue(value, position, next),
        sample,
      ),
    );
}

/** Returns a copy of `root` in which the nested value that `position` selects is `next`. */
function replaceNestedValue(root: unknown, position: number, next: unknown): unknown {
  let count = 0;
  JSON.stringify(root, (_key, value) => {
    count += 1;
    return value;
  });
  let index = 0;
  const text = JSON.stringify(root, (_key, value) => (index++ === position % count ? next : value));
  return JSON.parse(text ?? "null");
}
