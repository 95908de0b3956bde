import { pluralize } from "../src/base/text/format-text.ts";
import type { Millis } from "../src/base/units.ts";
import type { ConvergenceChecker } from "./expectation.ts";
import { type RequestOutcome, RequestTally } from "./load.ts";

/** One change and its outcome: how the balancer converged and how many requests failed. */
export class Phase {
  readonly title: string;
  /** Whether the change is graceful, in which case no request may fail. */
  readonly graceful: boolean;
  readonly checker: ConvergenceChecker;
  readonly tally = new RequestTally();
  /** Number of failed requests that started after the balancer had converged. */
  lostAfterConvergence = 0;

  constructor(title: string, graceful: boolean, checker: ConvergenceChecker) {
    this.title = title;
    this.graceful = graceful;
    this.checker = checker;
  }

  add(outcome: RequestOutcome): void {
    this.tally.add(outcome);
    const { convergedAt } = this.checker;
    const late = convergedAt !== undefined && outcome.startedAt > convergedAt;
    if (outcome.kind === "lost" && late) this.lostAfterConvergence += 1;
  }

  /** Returns the error messages for this phase, or an empty list if it passed. */
  getErrors(): string[] {
    const { lost, lostByReason } = this.tally;
    const errors = [...this.checker.errors];
    if (this.checker.convergedAfter === undefined) errors.push("the proxy never converged");
    if (this.graceful && lost > 0) {
      const reasons = [...lostByReason].map(([reason, count]) => `${count} x ${reason}`).join(", ");
      errors.push(`${pluralize(lost, "request")} failed during a graceful change: ${reasons}`);
    } else if (this.lostAfterConvergence > 0) {
      errors.push(
        `${pluralize(this.lostAfterConvergence, "request")} failed after the proxy had converged`,
      );
    }
    return errors;
  }
}

/**
 * Returns the phase in which a request started, except that a request in flight during a crash
 * belongs to the crash. `phases` must be in order. Returns undefined if there are none.
 */
export function findPhase(outcome: RequestOutcome, phases: readonly Phase[]): Phase | undefined {
  const ended = outcome.startedAt + outcome.duration;
  const startIndex = phases.findLastIndex((phase) => phase.checker.startedAt <= outcome.startedAt);
  const first = Math.max(0, startIndex);
  const overlapsCrash = (phase: Phase) => !phase.graceful && phase.checker.startedAt <= ended;
  return phases.slice(first).find(overlapsCrash) ?? phases[first];
}

/** Formats a duration such as `3.4 s`, or a dash if it is undefined. */
export function formatSeconds(time: Millis | undefined): string {
  return time === undefined ? "-" : `${(time / 1_000).toFixed(1)} s`;
}

/** Formats the result table, with one row per phase and one column per web node. */
export function formatSummary(phases: readonly Phase[]): string[] {
  const names = [
    ...new Set(phases.flatMap((phase) => [...phase.tally.responsesByNode.keys()])),
  ].sort();
  const head = ["step", "converged", "succeeded", ...names, "slowest", "failed"];
  const rows = phases.map((phase) => [
    phase.title,
    formatSeconds(phase.checker.convergedAfter),
    String(phase.tally.succeeded),
    ...names.map((name) => String(phase.tally.responsesByNode.get(name) ?? "-")),
    `${Math.round(phase.tally.slowest)} ms`,
    String(phase.tally.lost),
  ]);
  const lines = [head, ...rows];
  const width = (column: number) => Math.max(...lines.map((line) => line[column]?.length ?? 0));
  const padded = (cell: string, column: number) =>
    column === 0 ? cell.padEnd(width(column)) : cell.padStart(width(column));
  return lines.map((line) => line.map(padded).join("  "));
}

/** Returns whether the run passed, with its errors by phase or a success message. */
export function evaluateRun(phases: readonly Phase[]): { passed: boolean; lines: string[] } {
  const errors = phases.flatMap((phase) =>
    phase.getErrors().map((text) => `${phase.title}: ${text}`),
  );
  if (errors.length > 0) return { passed: false, lines: errors };
  const crashes = phases.filter((phase) => !phase.graceful);
  const lost = crashes.reduce((sum, phase) => sum + phase.tally.lost, 0);
  const lines = ["The proxy converged after every step, and no graceful change lost a request."];
  if (crashes.length > 0)
    lines.push(
      `${pluralize(lost, "request")} failed because of kill -9, and none after the proxy had converged.`,
    );
  return { passed: true, lines };
}

/** Formats request counts, such as `1128 requests succeeded, 1 failed`. */
export function formatTally({ succeeded, lost }: RequestTally): string {
  return `${pluralize(succeeded, "request")} succeeded, ${lost} failed`;
}
