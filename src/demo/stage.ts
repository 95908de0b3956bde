import { setTimeout as sleep } from "node:timers/promises";
import type { Instant, Millis } from "../base/units.js";
import { pollUntil } from "../kit/waiting.js";
import type { Cluster } from "./cluster.js";
import { after, type DemoStep, ExpectationWatch, settleBound } from "./expectation.js";
import { type RequestOutcome, RequestTally } from "./load.js";
import type { DemoProxy } from "./load-balancer.js";
import { formatSeconds, Phase, phaseOf } from "./report.js";
import { tell } from "./screen.js";

/** Interval at which the proxy's backends are polled. */
const lookEvery: Millis = 200;
/** A node counts as drained once it has served no request for this long. */
const quietAfter: Millis = 500;
/** A node that has not drained within this time is stopped anyway. */
const quietBound: Millis = 5_000;
/** Number of failed requests printed per phase. Further ones are only counted. */
const lossesTold = 3;

/**
 * Applies demo steps to the cluster, one at a time, while monitoring the proxy's backends and the
 * request outcomes.
 */
export class Stage {
  /** The initial startup phase, followed by one phase per step. */
  readonly phases: Phase[] = [];
  /** Request outcomes since the last call of {@link takeRecent}. */
  #recent = new RequestTally();
  readonly #lastAnswer = new Map<string, Instant>();
  readonly #cluster: Cluster;
  readonly #proxy: DemoProxy;
  /** Aborted when the demo ends. Wrong backends and failed requests are ignored from then on. */
  readonly #ended: AbortSignal;

  constructor(cluster: Cluster, proxy: DemoProxy, ended: AbortSignal) {
    this.#cluster = cluster;
    this.#proxy = proxy;
    this.#ended = ended;
  }

  /** Starts the initial nodes concurrently and begins monitoring the proxy. */
  async open(names: readonly string[]): Promise<void> {
    const steps = names.map((name): DemoStep => ({ kind: "add", name }));
    await this.#play(`${names.length} nodes`, "add", steps);
  }

  /** Runs `step` and resolves when the balancer has converged or timed out. */
  async perform(step: DemoStep): Promise<Phase> {
    const phase = await this.#play(stepTitle(step), step.kind, [step]);
    if (step.kind === "stop") await this.#stopWhenQuiet(step.name);
    return phase;
  }

  handleOutcome(outcome: RequestOutcome): void {
    if (this.#ended.aborted) return;
    phaseOf(outcome, this.phases)?.add(outcome);
    this.#recent.add(outcome);
    if (outcome.kind === "answered") this.#lastAnswer.set(outcome.by, performance.now());
    else this.#tellLoss(outcome.why);
  }

  takeRecent(): RequestTally {
    const taken = this.#recent;
    this.#recent = new RequestTally();
    return taken;
  }

  /** Runs `steps` concurrently as one phase. Convergence is timed from their start. */
  async #play(title: string, kind: DemoStep["kind"], steps: readonly DemoStep[]): Promise<Phase> {
    const changes = await Promise.all(steps.map((step) => this.#cluster.plan(step)));
    const before = this.phases.at(-1)?.watch.expected ?? new Map();
    const bound = settleBound(kind, this.#cluster.running.length + 1);
    const expected = changes.reduce(after, before);
    const watch = new ExpectationWatch(before, expected, performance.now(), bound);
    const phase = new Phase(title, kind !== "kill", watch);
    this.phases.push(phase);
    if (this.phases.length === 1) this.#observe();
    await Promise.all(changes.map((change) => this.#cluster.carryOut(change)));
    if (await pollUntil(() => watch.settledAt !== undefined, bound + 1_000)) {
      const took = formatSeconds(watch.settledAfter);
      tell("balancer", `serves what it should, ${took} after the change began`);
    }
    return phase;
  }

  async #observe(): Promise<void> {
    while (!this.#ended.aborted) {
      const served = await this.#proxy.served();
      const phase = this.phases.at(-1);
      if (this.#ended.aborted || phase === undefined) return;
      const known = phase.watch.faults.length;
      phase.watch.observe(performance.now(), served);
      for (const fault of phase.watch.faults.slice(known)) tell("WRONG", fault);
      await sleep(lookEvery);
    }
  }

  #tellLoss(why: string): void {
    const lost = this.phases.at(-1)?.tally.lost ?? 0;
    if (lost <= lossesTold) tell("client", `lost a request: ${why}`);
    if (lost === lossesTold) tell("client", "the next losses are only counted");
  }

  async #stopWhenQuiet(name: string): Promise<void> {
    const quiet = () => performance.now() - (this.#lastAnswer.get(name) ?? 0) > quietAfter;
    if (await pollUntil(quiet, quietBound)) tell(name, "is sent nothing any more");
    else tell(name, `is still sent requests after ${formatSeconds(quietBound)}`);
    await this.#cluster.stopServer(name);
  }
}

/** Returns the title of the phase that runs a step. */
export function stepTitle({ kind, name }: DemoStep): string {
  if (kind === "kill") return `kill -9 ${name}`;
  return kind === "return" ? `return ${name} elsewhere` : `${kind} ${name}`;
}
