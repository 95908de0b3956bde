import { isFullRun } from "../support/size.ts";
import { type Combination, type Dimensions, generatePairwise } from "./pairwise.ts";

/**
 * Returns the titled combinations to test: the first `sampleSize`, or all of them in a full run.
 * SEED=n selects another matrix, and with it another sample.
 */
export function selectCombinations<D extends Dimensions>(
  dimensions: D,
  isAllowed: (partial: Partial<Combination<D>>) => boolean,
  sampleSize: number,
): [string, Combination<D>][] {
  const all = generatePairwise(dimensions, isAllowed, Number(process.env.SEED ?? 1));
  return (isFullRun ? all : all.slice(0, sampleSize)).map((combination) => [
    Object.entries(combination)
      .map((setting) => setting.join("="))
      .join(", "),
    combination,
  ]);
}
