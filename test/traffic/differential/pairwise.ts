import { SeededRandom, shuffle } from "../../../src/base/random.ts";

export type Dimensions = Readonly<Record<string, readonly string[]>>;

/** One value for each dimension. */
export type Combination<D extends Dimensions> = { readonly [Name in keyof D]: D[Name][number] };

/**
 * Returns combinations that together contain every allowed pair of values. `isAllowed` is also
 * called with incomplete combinations, and must accept those that can still be completed.
 *
 * The search is greedy: each combination starts from a pair that is not covered yet, and the other
 * dimensions get the value that covers the most new pairs.
 */
export function generatePairwise<D extends Dimensions>(
  dimensions: D,
  isAllowed: (partial: Partial<Combination<D>>) => boolean,
  seed: number,
): Combination<D>[] {
  const random = new SeededRandom(seed);
  const shuffled = <T>(items: readonly T[]): T[] => {
    const copy = [...items];
    shuffle(random, copy);
    return copy;
  };
  const allows = (partial: Assignment) => isAllowed(partial as Partial<Combination<D>>);
  const uncovered = new Map(
    shuffled(listPairs(dimensions).filter(allows)).map((pair) => [pairKeys(pair)[0], pair]),
  );
  const countNewPairs = (partial: Assignment) =>
    pairKeys(partial).filter((key) => uncovered.has(key)).length;
  const combinations: Combination<D>[] = [];
  for (let combination of uncovered.values()) {
    for (const [name, values] of shuffled(Object.entries(dimensions))) {
      if (name in combination) continue;
      const candidates = shuffled(values).map((value) => ({ ...combination, [name]: value }));
      const [best] = candidates.filter(allows).sort((a, b) => countNewPairs(b) - countNewPairs(a));
      if (best === undefined) throw new Error(`no ${name} fits ${JSON.stringify(combination)}`);
      combination = best;
    }
    for (const key of pairKeys(combination)) uncovered.delete(key);
    const ordered = Object.keys(dimensions).map((name) => [name, combination[name]]);
    combinations.push(Object.fromEntries(ordered));
  }
  return combinations;
}

/** Returns the keys of a table as the values of a dimension. */
export function keysOf<T extends object>(object: T): (keyof T & string)[] {
  return Object.keys(object) as (keyof T & string)[];
}

type Assignment = Readonly<Record<string, string>>;

function listPairs(dimensions: Dimensions): Assignment[] {
  const settings = Object.entries(dimensions).flatMap(([name, values]) =>
    values.map((value) => ({ name, value })),
  );
  return settings.flatMap((a) =>
    settings.filter((b) => a.name < b.name).map((b) => ({ [a.name]: a.value, [b.name]: b.value })),
  );
}

function pairKeys(partial: Assignment): string[] {
  const settings = Object.entries(partial).map((setting) => setting.join("="));
  return settings.flatMap((a) => settings.filter((b) => a < b).map((b) => `${a}\n${b}`));
}
