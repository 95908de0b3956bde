import { formatMarkdownTable } from "../markdown-table.ts";
import { formatSummary } from "../peers/tables.ts";
import { summarize } from "../statistics.ts";

/** Collects the samples of several set-ups, and formats each cell as `median (min-max)`. */
export class SampleTable {
  readonly #columns: readonly string[];
  readonly #samples: { row: string; column: string; value: number }[] = [];

  constructor(columns: readonly string[]) {
    this.#columns = columns;
  }

  record(row: string, column: string, value: number): void {
    this.#samples.push({ row, column, value });
  }

  format(): string {
    const rows = [...new Set(this.#samples.map(({ row }) => row))];
    return formatMarkdownTable([
      ["Median (min-max)", ...this.#columns],
      ...rows.map((row) => [row, ...this.#columns.map((column) => this.#formatCell(row, column))]),
    ]);
  }

  #formatCell(row: string, column: string): string {
    const samples = this.#samples.filter((it) => it.row === row && it.column === column);
    return formatSummary(summarize(samples.map(({ value }) => value)));
  }
}
