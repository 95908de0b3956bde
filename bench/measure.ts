import { median } from "./statistics.ts";

/**
 * Returns the median result of each candidate. Runs are interleaved so that machine load affects
 * all candidates equally.
 */
export async function measureInterleaved<Name extends string>(
  rounds: number,
  candidates: Readonly<Record<Name, () => number | Promise<number>>>,
): Promise<Record<Name, number>> {
  const names = Object.keys(candidates) as Name[];
  const values = new Map<Name, number[]>(names.map((name) => [name, []]));
  for (let round = 0; round < rounds; round += 1) {
    for (const name of names) values.get(name)?.push(await candidates[name]());
  }
  return Object.fromEntries(names.map((name) => [name, median(values.get(name) ?? [])])) as Record<
    Name,
    number
  >;
}

/** Prints each candidate's median and its ratio to `base`. */
export function printRatios<Name extends string>(
  title: string,
  unit: string,
  medians: Readonly<Record<Name, number>>,
  base: NoInfer<Name>,
): void {
  const rows = (Object.keys(medians) as Name[]).map((name) => [
    name,
    `${medians[name].toPrecision(4)} ${unit}`,
    `${(medians[name] / medians[base]).toFixed(2)} x ${base}`,
  ]);
  const widths = [0, 1, 2].map((column) =>
    Math.max(...rows.map((row) => row[column]?.length ?? 0)),
  );
  process.stdout.write(`\n${title}\n`);
  for (const row of rows) {
    const cells = row.map((cell, column) => cell.padEnd(widths[column] ?? 0));
    process.stdout.write(`  ${cells.join("  ").trimEnd()}\n`);
  }
}
