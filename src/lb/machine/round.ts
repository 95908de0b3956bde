import type { Millis } from "../../base/units.js";
import type { BalancerConfig } from "../config/config.js";
import type { LbHost } from "../host.js";
import type { Desired, ProxyPlan, Step } from "../model.js";
import type { Notes, Proxy } from "../proxy.js";
import type { BalancerCounters, LastRound } from "../report/status.js";
import type { Delay, Governor } from "./governor.js";
import type { Task } from "./work.js";

/** What the rounds of one balancer work with. */
export interface SyncParts {
  readonly config: BalancerConfig;
  /** The driver's methods that do no I/O. */
  readonly proxy: Pick<Proxy, "plan" | "populated" | "shape">;
  readonly governor: Governor;
  readonly counters: BalancerCounters;
  readonly host: Pick<LbHost, "log" | "noteRound" | "now" | "wallClock">;
  readonly notes: Notes;
  /** The newest desired state: each decision replaces it, also in the middle of a round. */
  desired: Desired;
}

/** What a round came to. */
export type RoundResult =
  /** There is no view yet. */
  | { readonly kind: "frozen" }
  /** The proxy serves what it should; {@link waits} need nothing but time. */
  | ({ readonly kind: "confirmed" } & Pick<ProxyPlan, "waits" | "lookAgain">)
  /** Something has to be done later: a reload that may not begin yet. */
  | ({ readonly kind: "waiting"; readonly what: string } & Delay)
  /** Nothing may be done: what would be. */
  | { readonly kind: "dry run"; readonly what: readonly string[] }
  | { readonly kind: "failed"; readonly reason: string };

const maxSummary = 20;

/** What one round does, for status, log and audit. */
export class Round {
  readonly cause: string;
  /** At most {@link maxSummary} lines. */
  readonly summary: string[] = [];
  /** Milliseconds by what was to be done. */
  readonly durations: Partial<Record<Task["do"], Millis>> = {};
  took: Millis = 0;
  version = "";
  wrote = false;
  /** The heaviest of what was done to the proxy. */
  way: LastRound["way"] = "none";
  rollback: string | undefined;

  constructor(cause: string) {
    this.cause = cause;
  }

  /** Whether anything was changed. */
  get didSomething(): boolean {
    return this.wrote || this.way !== "none" || this.rollback !== undefined;
  }

  noteWritten(file: string): void {
    this.wrote = true;
    this.#note(`wrote ${file}`);
  }

  notePerformed(steps: readonly Step[]): void {
    if (steps.length > 0 && this.way === "none") this.way = "runtime";
    for (const { words } of steps) this.#note(words);
  }

  noteReload(reason: string): void {
    this.way = "reload";
    this.#note(`reload: ${reason}`);
  }

  noteSpent(task: Task["do"], span: Millis): void {
    this.durations[task] = rounded((this.durations[task] ?? 0) + span);
  }

  #note(words: string): void {
    if (this.summary.length < maxSummary) this.summary.push(words);
  }
}

/** To a tenth of a millisecond. */
export function rounded(span: Millis): Millis {
  return Math.round(span * 10) / 10;
}
