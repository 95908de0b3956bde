import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { alignColumns, formatSummary } from "../peers/tables.ts";
import { median, summarize } from "../statistics.ts";

/** The samples of one scenario, by measurement and implementation. */
export class Results {
  readonly #samples = new Map<string, Record<AgentKind, number[]>>();

  record(measurement: string, value: number, kind: AgentKind = "gossipd"): void {
    const samples = this.#samples.get(measurement) ?? { gossipd: [], serf: [] };
    this.#samples.set(measurement, samples);
    samples[kind].push(value);
  }

  format(title: string): string {
    const rows = [...this.#samples].map(([measurement, { gossipd, serf }]) => [
      `  ${measurement}`,
      String(gossipd.length),
      formatSummary(summarize(gossipd)),
      formatSummary(summarize(serf)),
      median(serf) > 0 ? (median(gossipd) / median(serf)).toFixed(3) : "-",
    ]);
    return alignColumns([[title, "Samples", "gossipd", "Serf", "x Serf"], ...rows]);
  }
}
