import type { Millis } from "../../base/units.js";
import type { BalancerConfig } from "../config/config.js";
import type { LbHost } from "../host.js";
import type { Desired, ProxyPlan, Step } from "../model.js";
import type { Notes, Proxy } from "../proxy.js";
import type { BalancerCounters, LastRound } from "../report/status.js";
import type { Delay, Governor } from "./governor.js";
import type { Task } from "./work.js";

/** State and dependencies that the reconciliation components of one balancer share. */
export interface SyncParts {
  readonly config: BalancerConfig;
  /** The driver's methods that do no I/O. */
  readonly proxy: Pick<Proxy, "plan" | "populated" | "shape">;
  readonly governor: Governor;
  readonly counters: BalancerCounters;
  readonly host: Pick<LbHost, "log" | "noteRound" | "now" | "wallClock">;
  readonly notes: Notes;
  /** The latest desired state. Every decision replaces it, even during a reconciliation. */
  desired: Desired;
}

/** The outcome of one reconciliation. */
export type RoundResult =
  /** The warm-up has not finished. */
  | { readonly kind: "frozen" }
  /** The proxy is in sync. Anything in {@link waits} only needs time. */
  | ({ readonly kind: "confirmed" } & Pick<ProxyPlan, "waits" | "lookAgain">)
  /** A reload is required but throttled. */
  | ({ readonly kind: "waiting"; readonly what: string } & Delay)
  /** Dry run. `changes` lists what would be done. */
  | { readonly kind: "dry run"; readonly what: readonly string[] }
  | { readonly kind: "failed"; readonly reason: string };

const maxSummary = 20;

/** Records the actions of one reconciliation for the status, the log and the audit log. */
export class Round {
  readonly cause: string;
  /** Descriptions of the actions taken, at most {@link maxSummaryLines}. */
  readonly summary: string[] = [];
  /** Time spent per task type, in milliseconds. */
  readonly durations: Partial<Record<Task["do"], Millis>> = {};
  took: Millis = 0;
  version = "";
  wrote = false;
  /** The most disruptive method that was used to update the proxy. */
  way: LastRound["way"] = "none";
  rollback: string | undefined;

  constructor(cause: string) {
    this.cause = cause;
  }

  /** Whether the run changed the file or the proxy. */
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

/** Rounds a duration to a tenth of a millisecond. */
export function rounded(span: Millis): Millis {
  return Math.round(span * 10) / 10;
}
