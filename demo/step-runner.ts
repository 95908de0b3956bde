import { setTimeout as sleep } from "node:timers/promises";
import { pluralize } from "../src/base/text/format-text.ts";
import type { Instant, Millis } from "../src/base/units.ts";
import { pollUntil } from "../test/support/harness/waiting.ts";
import type { DemoCluster } from "./cluster.ts";
import {
  applyChange,
  ConvergenceChecker,
  type DemoStep,
  getConvergenceTimeout,
} from "./expectation.ts";
import { type RequestOutcome, RequestTally } from "./load.ts";
import type { DemoProxy } from "./load-balancer.ts";
import { findPhase, formatSeconds, Phase } from "./report.ts";
import { printEvent } from "./screen.ts";

/** Interval at which the proxy's backends are polled. */
const pollInterval: Millis = 200;
/** A node counts as drained once it has served no request for this long. */
const drainedAfter: Millis = 500;
/** A node that has not drained within this time is stopped anyway. */
const drainTimeout: Millis = 5_000;
/** Number of failed requests printed per phase. Further ones are only counted. */
const maxReportedLosses = 3;

/**
 * Applies demo steps to the cluster, one at a time, while monitoring the proxy's backends and the
 * request outcomes.
 */
export class StepRunner {
  /** The initial startup phase, followed by one phase per step. */
  readonly phases: Phase[] = [];
  /** Request outcomes since the last call of {@link takeRecent}. */
  #recent = new RequestTally();
  readonly #lastResponseAt = new Map<string, Instant>();
  readonly #cluster: DemoCluster;
  readonly #proxy: DemoProxy;
  /** Aborted when the demo ends. Wrong backends and failed requests are ignored from then on. */
  readonly #signal: AbortSignal;

  constructor(cluster: DemoCluster, proxy: DemoProxy, signal: AbortSignal) {
    this.#cluster = cluster;
    this.#proxy = proxy;
    this.#signal = signal;
  }

  /** Starts the initial nodes concurrently and begins monitoring the proxy. */
  async start(names: readonly string[]): Promise<void> {
    const steps = names.map((name): DemoStep => ({ kind: "add", name }));
    await this.#runPhase(`start ${pluralize(names.length, "node")}`, "add", steps);
    await this.#cluster.printMembers();
  }

  /** Runs `step` and resolves when the balancer has converged or timed out. */
  async perform(step: DemoStep): Promise<Phase> {
    const phase = await this.#runPhase(formatStepTitle(step), step.kind, [step]);
    if (step.kind === "stop") await this.#stopWhenDrained(step.name);
    await this.#cluster.printMembers();
    return phase;
  }

  handleOutcome(outcome: RequestOutcome): void {
    if (this.#signal.aborted) return;
    findPhase(outcome, this.phases)?.add(outcome);
    this.#recent.add(outcome);
    if (outcome.kind === "succeeded") this.#lastResponseAt.set(outcome.by, performance.now());
    else this.#reportLoss(outcome.reason);
  }

  takeRecent(): RequestTally {
    const recent = this.#recent;
    this.#recent = new RequestTally();
    return recent;
  }

  /** Runs `steps` concurrently as one phase. Convergence is timed from their start. */
  async #runPhase(
    title: string,
    kind: DemoStep["kind"],
    steps: readonly DemoStep[],
  ): Promise<Phase> {
    const changes = await Promise.all(steps.map((step) => this.#cluster.plan(step)));
    const before = this.phases.at(-1)?.checker.expected ?? new Map();
    const timeout = getConvergenceTimeout(kind, this.#cluster.running.length + 1);
    const expected = changes.reduce(applyChange, before);
    const checker = new ConvergenceChecker(before, expected, performance.now(), timeout);
    const phase = new Phase(title, kind !== "kill", checker);
    this.phases.push(phase);
    if (this.phases.length === 1) this.#observe();
    await Promise.all(changes.map((change) => this.#cluster.apply(change)));
    if (await pollUntil(() => checker.convergedAt !== undefined, timeout + 1_000)) {
      const duration = formatSeconds(checker.convergedAfter);
      printEvent("proxy", `in sync after ${duration}`);
    }
    return phase;
  }

  async #observe(): Promise<void> {
    while (!this.#signal.aborted) {
      const served = await this.#proxy.served();
      const phase = this.phases.at(-1);
      if (this.#signal.aborted || phase === undefined) return;
      const reportedCount = phase.checker.errors.length;
      phase.checker.observe(performance.now(), served);
      for (const error of phase.checker.errors.slice(reportedCount)) printEvent("ERROR", error);
      await sleep(pollInterval);
    }
  }

  #reportLoss(reason: string): void {
    const lost = this.phases.at(-1)?.tally.lost ?? 0;
    if (lost <= maxReportedLosses) printEvent("client", `request failed: ${reason}`);
    if (lost === maxReportedLosses)
      printEvent("client", "further failures in this step are counted but not shown");
  }

  async #stopWhenDrained(name: string): Promise<void> {
    const isDrained = () =>
      performance.now() - (this.#lastResponseAt.get(name) ?? 0) > drainedAfter;
    if (await pollUntil(isDrained, drainTimeout)) printEvent(name, "drained");
    else printEvent(name, `still receiving requests after ${formatSeconds(drainTimeout)}`);
    await this.#cluster.stopServer(name);
  }
}

/** Returns the title of the phase that runs a step. */
export function formatStepTitle({ kind, name }: DemoStep): string {
  return kind === "kill" ? `kill -9 ${name}` : `${kind} ${name}`;
}
