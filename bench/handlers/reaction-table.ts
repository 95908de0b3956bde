import type { Millis } from "../../src/base/units.ts";
import { median } from "../statistics.ts";

/** The clusters under comparison. In `mixed`, a Serf agent joins, leaves or dies among gossipd agents. */
const titles = { serf: "Serf", gossipd: "gossipd", mixed: "gossipd, Serf member" } as const;

type Column = keyof typeof titles;

const columns = Object.keys(titles) as readonly Column[];

/** Collects reaction times and formats them as a Markdown table. */
export class ReactionTable {
  readonly #rows = new Map<string, Record<Column, Millis[]>>();

  record(change: string, column: Column, millis: Millis): void {
    const row = this.#rows.get(change) ?? { serf: [], gossipd: [], mixed: [] };
    this.#rows.set(change, row);
    row[column].push(millis);
  }

  format(): string {
    return [
      ["Change", ...columns.map((column) => titles[column])],
      ["---", ...columns.map(() => "---:")],
      ...Array.from(this.#rows, ([change, row]) => [
        change,
        ...columns.map((column) => formatSamples(row[column])),
      ]),
    ]
      .map((cells) => `| ${cells.join(" | ")} |\n`)
      .join("");
  }
}

/** Formats the median and the nearest-rank 95th percentile, which is the maximum of fewer than 20 samples. */
function formatSamples(samples: readonly Millis[]): string {
  const p95 = samples.toSorted((a, b) => a - b)[Math.ceil(0.95 * samples.length) - 1];
  if (p95 === undefined) return "–";
  return [median(samples), p95].map((millis) => (millis / 1_000).toFixed(2)).join(" / ");
}
