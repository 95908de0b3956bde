import { assert, reasonOf } from "#base/errors.js";
import { SeededRandom } from "#base/random.js";
import { type Instant, type Millis, seconds } from "#base/units.js";
import type { Process } from "#sim/process.js";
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

/** How one simulation ended. */
export interface TrialOutcome {
  /** 16 hexadecimal digits of all that happened. */
  readonly digest: string;
  /** The rule that was broken and how; undefined if all was well. */
  readonly failure: { readonly rule: string; readonly message: string } | undefined;
  /** How long after the last fault all agreed. */
  readonly healedAfter: Millis;
  /** What happened last, for a failure. */
  readonly lines: readonly string[];
  /** What all members counted together, in all their lives. */
  readonly counts: Readonly<Record<string, number>>;
}

/** How long after all faults the group may take until all agree; wan takes more. */
const healTime: Millis = seconds(600);
const wanHealTime: Millis = seconds(1_200);

/** How long it must stay so. */
const steadyTime: Millis = seconds(15);

const lookInterval: Millis = seconds(1);

/** How often the views of failed members are checked while there is trouble. */
const pairsInterval: Millis = seconds(5);

/** How often groups that have forgotten each other are told of each other once all is well. */
const introduceInterval: Millis = seconds(60);

/** Runs a plan: trouble first, then everything heals, and all have to agree. */
export function simulate(plan: TrialPlan, newSerf?: StartOptions["newSerf"]): TrialOutcome {
  return new Trial(plan, newSerf).run();
}

class Trial {
  readonly #plan: TrialPlan;
  readonly #newSerf: StartOptions["newSerf"];
  readonly #history = new History();
  readonly #world: World;
  readonly #watch: Watch;
  readonly #operator: Operator;
  readonly #keys: KeyCustody | undefined;

  constructor(plan: TrialPlan, newSerf: StartOptions["newSerf"]) {
    this.#plan = plan;
    this.#newSerf = newSerf;
    const { conditions, encrypted, profile, seed, settings, steps } = plan;
    const timing = profiles[profile];
    const config = { timing, ...settings };
    const world = new World({ seed, conditions, config, history: this.#history });
    this.#world = world;
    this.#operator = new Operator(world, new SeededRandom(seed, 0xf003));
    if (encrypted) this.#keys = new KeyCustody(world, this.#operator);
    // Each return elsewhere asks all a few times where they hold the one that returned.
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
      failure = { rule, message: `${reasonOf(thrown)}${stack}` };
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
      return [() => world.network.begin(world.now, step), () => world.network.end(step)];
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
    // A vote finds out which process bears a name: at most one name is in doubt at a time.
    const names = this.#world.processes().map(({ name }) => name);
    if (names.includes(node.name) && new Set(names).size < names.length) return;
    // By name, so that a twin is like its original.
    const plan = this.#plan.nodes.find((_, index) => nodeName(index) === node.name);
    assert(plan !== undefined, "all nodes are of the plan");
    const { introduced, offset, rate, rejoins, snapshot } = plan;
    const process = this.#world.start(node, {
      snapshot,
      rejoins,
      elsewhere,
      clock: { offset, rate },
      newSerf: this.#newSerf,
      config: { keyring: this.#keys?.ringFor(node.index) },
      saveKeyring: (keys) => this.#keys?.save(node.index, keys),
    });
    this.#operator.tend(process, introduced);
  }

  /** The time of trouble passes, and then all that is wrong ends. */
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

  /** Groups that know nothing of each other are told, as by an operator. */
  #introduce(): void {
    const { reconnectTimeout } = this.#plan.settings;
    const remembers = ({ startedAt }: Process): boolean =>
      this.#world.now - startedAt < reconnectTimeout;
    const groups = acquainted(this.#operator.staying(), remembers);
    const [first, ...others] = groups.map(([process]) => process);
    for (const process of others) {
      if (first !== undefined && process !== undefined) this.#operator.introduce(process, first);
    }
  }

  /** `names` were in use when all healed: a member that gives one up leaves it to another. */
  #difference(names: readonly string[]): string | undefined {
    const { leaving, said, tags } = this.#operator;
    const here = this.#world.processes();
    const leaver = here.find((process) => leaving.has(process));
    if (leaver !== undefined) return `${leaver.name} has not left`;
    // Two processes of one name both stay if no other member is there to vote.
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

/** The user events that a plan has said, and the queries for its keys. */
function countSaid(steps: readonly TrialStep[]): number {
  const bursts = steps.map((step) => (step.kind === "burst" ? step.count : 0));
  const rotations = steps.filter(({ kind }) => kind === "rotation").length;
  return bursts.reduce((sum, count) => sum + count, 0) + 1_000 * rotations;
}

function sumCounters(lives: Iterable<Process>): Record<string, number> {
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
