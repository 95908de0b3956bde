import { assert, errorMessage } from "#base/errors.js";
import { SeededRandom } from "#base/random.js";
import { type Instant, type Millis, seconds } from "#base/units.js";
import type { SimProcess } from "#sim/process.js";
import { type StartOptions, World, type WorldNode } from "#sim/world.js";
import { profiles } from "#swim/config.js";
import { acquainted, disagreement, unheard, unsaid } from "./agreement.js";
import { Violation } from "./checkers.js";
import { type Comeback, describeStep, nodeName, nodesOf, type TrialStep } from "./faults.js";
import { History } from "./history.js";
import { KeyCustody } from "./key-custody.js";
import { Operator } from "./operator.js";
import type { TrialPlan } from "./plan.js";
import { Watch } from "./watch.js";

/** The result of one simulation run. */
export interface TrialOutcome {
  /** Digest of the trace, as 16 hex digits. */
  readonly digest: string;
  /** The violated invariant, or undefined if the run passed. */
  readonly failure: { readonly rule: string; readonly message: string } | undefined;
  /** Time from the end of the fault phase until the cluster converged. */
  readonly healedAfter: Millis;
  /** The last lines of the trace, for failure reports. */
  readonly lines: readonly string[];
  /** Counters summed over all processes of all nodes. */
  readonly counts: Readonly<Record<string, number>>;
}

/** Maximum time to converge after the fault phase. The WAN profile gets longer. */
const healTime: Millis = seconds(600);
const wanHealTime: Millis = seconds(1_200);

/** How long the cluster must stay converged. */
const steadyTime: Millis = seconds(15);

const lookInterval: Millis = seconds(1);

/** Interval between checks for wrongly failed members during the fault phase. */
const pairsInterval: Millis = seconds(5);

/** Interval at which disconnected components are joined after the fault phase. */
const introduceInterval: Millis = seconds(60);

/** Runs a plan: injects its faults, heals them all, and requires the cluster to converge. */
export function simulate(plan: TrialPlan, newSerf?: StartOptions["createSerf"]): TrialOutcome {
  return new Trial(plan, newSerf).run();
}

class Trial {
  readonly #plan: TrialPlan;
  readonly #newSerf: StartOptions["createSerf"];
  readonly #history = new History();
  readonly #world: World;
  readonly #watch: Watch;
  readonly #operator: Operator;
  readonly #keys: KeyCustody | undefined;

  constructor(plan: TrialPlan, newSerf: StartOptions["createSerf"]) {
    this.#plan = plan;
    this.#newSerf = newSerf;
    const { conditions, encrypted, profile, seed, settings, steps } = plan;
    const timing = profiles[profile];
    const config = { timing, ...settings };
    const world = new World({ seed, conditions, config, history: this.#history });
    this.#world = world;
    this.#operator = new Operator(world, new SeededRandom(seed, 0xf003));
    if (encrypted) this.#keys = new KeyCustody(world, this.#operator);
    // Each restart at a new address sends a few queries about where peers have that member on
    // record.
    const messages = 20 * (steps.length + plan.nodes.length) + countSaid(steps);
    this.#watch = new Watch(world, timing, { names: plan.nodes.length, messages });
    world.observer = this.#watch;
  }

  run(): TrialOutcome {
    let failure: TrialOutcome["failure"];
    let healedAfter = 0;
    try {
      this.#arrange();
      this.#endure();
      healedAfter = this.#agree();
    } catch (thrown) {
      const rule = thrown instanceof Violation ? thrown.rule : "nothing throws";
      const stack = thrown instanceof Violation ? "" : `\n${(thrown as Error).stack ?? ""}`;
      failure = { rule, message: `${errorMessage(thrown)}${stack}` };
    }
    const { digest, lines } = this.#history;
    const { falseAlarms } = this.#watch;
    const counts = { ...sumCounters(this.#watch.lives.keys()), falseAlarms };
    return { digest, failure, healedAfter, lines, counts };
  }

  #arrange(): void {
    const world = this.#world;
    const { disturbances } = this.#watch;
    const { nodes, steps, trouble } = this.#plan;
    for (const [index, { startAt }] of nodes.entries()) {
      const node = world.add(nodeName(index));
      world.at(startAt, () => this.#start(node));
    }
    for (const step of steps) {
      const [begin, end] = this.#prepare(step);
      const lasts = step.end > step.begin;
      world.at(step.begin, () => {
        this.#history.line(world.now, `begins: ${describeStep(step)}`);
        if (lasts) disturbances.begin(nodesOf(step));
        if (step.kind === "crash" || step.kind === "twin") disturbances.strike(world.now);
        begin();
      });
      if (!lasts) continue;
      world.at(step.end, () => {
        this.#history.line(world.now, `ends: ${describeStep(step)}`);
        disturbances.end(world.now, nodesOf(step));
        end?.();
      });
    }
    for (let at = pairsInterval; at < trouble; at += pairsInterval) {
      world.at(at, () => this.#watch.lookAtPairs());
    }
  }

  #prepare(step: TrialStep): [begin: () => void, end?: () => void] {
    const world = this.#world;
    if (!("node" in step)) {
      return [
        () => world.network.injectFault(world.now, step),
        () => world.network.clearFault(step),
      ];
    }
    const node = world.node(step.node);
    const comeBack = (where: Comeback) => () => {
      if (where !== "never") this.#start(node, where === "elsewhere");
    };
    switch (step.kind) {
      case "crash":
        return [() => world.crash(node, step.disk, step.hostEnds), comeBack(step.comeback)];
      case "leave":
        return [() => this.#operator.leave(node), comeBack(step.comeback)];
      case "pause":
        return [() => world.pause(node), () => world.resume(node)];
      case "block":
        return [() => world.block(node), () => world.unblock(node)];
      case "full-disk":
        return [() => this.#keys?.full.add(step.node), () => this.#keys?.full.delete(step.node)];
      case "rotation":
        return [() => this.#keys?.rotate(step.node, step.key)];
      case "twin": {
        const twin = world.add(node.name);
        return [() => this.#start(twin)];
      }
      default:
        return [() => this.#operator.act(step)];
    }
  }

  #start(node: WorldNode, elsewhere = false): void {
    if (node.process?.up === true) return;
    // Name conflicts are resolved by a vote, so allow at most one conflicting name at a time.
    const names = this.#world.processes().map(({ name }) => name);
    if (names.includes(node.name) && new Set(names).size < names.length) return;
    // Look the plan up by name, so that a twin is configured like its original.
    const plan = this.#plan.nodes.find((_, index) => nodeName(index) === node.name);
    assert(plan !== undefined, "all nodes are of the plan");
    const { introduced, offset, rate, rejoins, snapshot } = plan;
    const process = this.#world.start(node, {
      snapshot,
      rejoins,
      elsewhere,
      clock: { offset, rate },
      createSerf: this.#newSerf,
      config: { keyring: this.#keys?.ringFor(node.index) },
      saveKeyring: (keys) => this.#keys?.save(node.index, keys),
    });
    this.#operator.tend(process, introduced);
  }

  /** Runs the fault phase and then heals all faults. */
  #endure(): void {
    const world = this.#world;
    const { disturbances } = this.#watch;
    const { conditions, nodes, trouble } = this.#plan;
    const isFaulty = conditions.loss + conditions.duplication + conditions.reordering > 0;
    if (isFaulty) disturbances.begin([...nodes.keys()]);
    world.runUntil(trouble);
    this.#history.line(world.now, "all heals");
    world.network.heal();
    if (isFaulty) disturbances.end(world.now, [...nodes.keys()]);
    disturbances.strike(world.now);
    this.#keys?.full.clear();
    for (const node of world.nodes) {
      world.resume(node);
      world.unblock(node);
    }
  }

  #agree(): Millis {
    const world = this.#world;
    const begin = world.now;
    const patience = this.#plan.profile === "wan" ? wanHealTime : healTime;
    const names = this.#operator.staying().map(({ name }) => name);
    let introduceAt = begin;
    let since: Instant | undefined;
    for (;;) {
      const text = this.#difference(names);
      if (text !== undefined) since = undefined;
      else since ??= world.now;
      if (since !== undefined && world.now - since >= steadyTime) return since - begin;
      if (text !== undefined && world.now - begin > patience) {
        throw new Violation("all agree in the end", text);
      }
      if (world.now >= introduceAt) {
        this.#introduce();
        introduceAt += introduceInterval;
      }
      world.run(lookInterval);
    }
  }

  /** Joins components that do not know of each other, as an operator would. */
  #introduce(): void {
    const { reconnectTimeout } = this.#plan.settings;
    const remembers = ({ startedAt }: SimProcess): boolean =>
      this.#world.now - startedAt < reconnectTimeout;
    const groups = acquainted(this.#operator.staying(), remembers);
    const [first, ...others] = groups.map(([process]) => process);
    for (const process of others) {
      if (first !== undefined && process !== undefined) this.#operator.introduce(process, first);
    }
  }

  /**
   * Describes why the cluster has not converged. `names` were in use when the faults healed, and
   * each must still be held by some process.
   */
  #difference(names: readonly string[]): string | undefined {
    const { leaving, said, tags } = this.#operator;
    const here = this.#world.processes();
    const leaver = here.find((process) => leaving.has(process));
    if (leaver !== undefined) return `${leaver.name} has not left`;
    // Two processes with the same name both survive if no other member can vote.
    if (here.length === 2 && here[0]?.name === here[1]?.name) return undefined;
    const lost = names.find((name) => !here.some((process) => process.name === name));
    if (lost !== undefined) return `nobody has the name ${lost} any more`;
    return (
      disagreement({ here, nodes: this.#world.nodes, tags }) ??
      unheard(here, said, this.#watch, this.#plan.settings.eventBuffer) ??
      this.#operator.unkept() ??
      this.#keys?.difference(here) ??
      unsaid(here)
    );
  }
}

/**
 * Returns an allowance for the events that a plan's bursts send and the queries of its key
 * rotations.
 */
function countSaid(steps: readonly TrialStep[]): number {
  const bursts = steps.map((step) => (step.kind === "burst" ? step.count : 0));
  const rotations = steps.filter(({ kind }) => kind === "rotation").length;
  return bursts.reduce((sum, count) => sum + count, 0) + 1_000 * rotations;
}

function sumCounters(lives: Iterable<SimProcess>): Record<string, number> {
  const sums: Record<string, number> = {};
  for (const { serf } of lives) {
    for (const counters of [serf.swimCounters, serf.counters]) {
      for (const [name, count] of Object.entries(counters)) {
        if (typeof count === "number") sums[name] = (sums[name] ?? 0) + count;
      }
    }
  }
  return sums;
}
