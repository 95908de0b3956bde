import type { Millis } from "../base/units.js";
import type { ExpectationWatch } from "./expectation.js";
import { type RequestOutcome, RequestTally } from "./load.js";

/** One change and what came of it: what the balancer served, and what became of the requests. */
export class Phase {
  readonly title: string;
  /** No request may fail. */
  readonly planned: boolean;
  readonly watch: ExpectationWatch;
  readonly tally = new RequestTally();
  /** Requests that began after the balancer had settled, and failed. */
  lostLate = 0;

  constructor(title: string, planned: boolean, watch: ExpectationWatch) {
    this.title = title;
    this.planned = planned;
    this.watch = watch;
  }

  add(outcome: RequestOutcome): void {
    this.tally.add(outcome);
    const { settledAt } = this.watch;
    const late = settledAt !== undefined && outcome.began > settledAt;
    if (outcome.kind === "lost" && late) this.lostLate += 1;
  }

  /** What went wrong, in sentences; none if all went as it should. */
  faults(): string[] {
    const { lost, lostBecause } = this.tally;
    const found = [...this.watch.faults];
    if (this.watch.settledAfter === undefined)
      found.push("the balancer never served what it should");
    if (this.planned && lost > 0) {
      const reasons = [...lostBecause].map(([why, count]) => `${count} x ${why}`).join(", ");
      found.push(`a planned change lost ${lost} requests: ${reasons}`);
    } else if (this.lostLate > 0) {
      found.push(`${this.lostLate} requests were lost after the balancer had settled`);
    }
    return found;
  }
}

/**
 * The phase to which a request belongs: the one in which it began, but one that was under way during
 * a crash belongs to that. `phases` are in their order; undefined if there are none.
 */
export function phaseOf(outcome: RequestOutcome, phases: readonly Phase[]): Phase | undefined {
  const ended = outcome.began + outcome.took;
  const begun = phases.findLastIndex((phase) => phase.watch.began <= outcome.began);
  const first = Math.max(0, begun);
  const crash = (phase: Phase) => !phase.planned && phase.watch.began <= ended;
  return phases.slice(first).find(crash) ?? phases[first];
}

/** `3.4 s`, or a dash. */
export function formatSeconds(time: Millis | undefined): string {
  return time === undefined ? "-" : `${(time / 1_000).toFixed(1)} s`;
}

/** The outcome of a run, a line for each phase and a column for each web node. */
export function summary(phases: readonly Phase[]): string[] {
  const names = [...new Set(phases.flatMap((phase) => [...phase.tally.answeredBy.keys()]))].sort();
  const head = ["", "settled", "answered", ...names, "slowest", "lost"];
  const rows = phases.map((phase) => [
    phase.title,
    formatSeconds(phase.watch.settledAfter),
    String(phase.tally.answered),
    ...names.map((name) => String(phase.tally.answeredBy.get(name) ?? "-")),
    `${Math.round(phase.tally.slowest)} ms`,
    String(phase.tally.lost),
  ]);
  const lines = [head, ...rows];
  const width = (column: number) => Math.max(...lines.map((line) => line[column]?.length ?? 0));
  const padded = (cell: string, column: number) =>
    column === 0 ? cell.padEnd(width(column)) : cell.padStart(width(column));
  return lines.map((line) => line.map(padded).join("   "));
}

/** How it went: what was wrong, phase by phase, or that nothing was. */
export function verdict(phases: readonly Phase[]): { right: boolean; lines: string[] } {
  const faults = phases.flatMap((phase) => phase.faults().map((text) => `${phase.title}: ${text}`));
  if (faults.length > 0) return { right: false, lines: faults };
  const crashes = phases.filter((phase) => !phase.planned);
  const lost = crashes.reduce((sum, phase) => sum + phase.tally.lost, 0);
  const lines = [
    "The balancer was right whenever it had settled; no planned change lost a request.",
  ];
  if (crashes.length > 0)
    lines.push(`Requests lost to kill -9: ${lost}, none once the balancer was rewired.`);
  return { right: true, lines };
}
