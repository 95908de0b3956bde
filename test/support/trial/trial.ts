import { assert, getErrorMessage } from "../../../src/base/errors.ts";
import { SeededRandom } from "../../../src/base/random.ts";
import { type Instant, type Millis, seconds } from "../../../src/base/units.ts";
import {
  ClusterSimulator,
  type NodeStartOptions,
  type SimNode,
} from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import { Violation } from "./checkers.ts";
import {
  findComponents,
  findDisagreement,
  findUndeliveredEvent,
  findUndrainedQueue,
} from "./convergence.ts";
import {
  describeFields,
  describeStep,
  getAffectedNodes,
  nodeName,
  type RestartMode,
  type TrialStep,
} from "./faults.ts";
import { InvariantMonitor } from "./invariant-monitor.ts";
import { KeyRotator } from "./key-rotation.ts";
import { getMemberConfig } from "./member-config.ts";
import { countAddedNames, OperationRunner } from "./operation-runner.ts";
import { Operator } from "./operator.ts";
import type { TrialPlan } from "./plan.ts";
import { type Revival, RevivalLog } from "./revival-log.ts";
import { Trace } from "./trace.ts";

/** The result of one simulation run. */
export interface TrialOutcome {
  /** Digest of the trace, as 16 hex digits. */
  readonly digest: string;
  /** The violated invariant, or undefined if the run passed. */
  readonly failure: { readonly rule: string; readonly message: string } | undefined;
  /** Time from the end of the fault phase until the cluster converged. */
  readonly healedAfter: Millis;
  /** Whether the cluster split into parts that only an operator could join. */
  readonly neededOperator: boolean;
  /** Recorded only for a plan with `comparesExtensions`. */
  readonly revivals: readonly Revival[];
  /** The last lines of the trace, for failure reports. */
  readonly lines: readonly string[];
  /** Counters summed over all processes of all nodes. */
  readonly counts: Readonly<Record<string, number>>;
}

/** Maximum time to converge after the fault phase. The WAN profile gets longer. */
const convergenceTimeout: Millis = seconds(600);
const wanConvergenceTimeout: Millis = seconds(1_200);

/** How long the cluster must stay converged. */
const stableTime: Millis = seconds(15);

const checkInterval: Millis = seconds(1);

/** Interval between checks for wrongly failed members during the fault phase. */
const pairsInterval: Millis = seconds(5);

/** Interval at which disconnected components are joined after the fault phase. */
const introduceInterval: Millis = seconds(60);

/** Runs a plan: injects its faults, heals them all, and requires the cluster to converge. */
export function runTrial(
  plan: TrialPlan,
  createSerf?: NodeStartOptions["createSerf"],
): TrialOutcome {
  return new Trial(plan, createSerf).run();
}

class Trial {
  readonly #plan: TrialPlan;
  readonly #createSerf: NodeStartOptions["createSerf"];
  readonly #trace = new Trace();
  readonly #world: ClusterSimulator;
  readonly #monitor: InvariantMonitor;
  readonly #operator: Operator;
  readonly #keys: KeyRotator | undefined;
  #neededOperator = false;

  constructor(plan: TrialPlan, createSerf: NodeStartOptions["createSerf"]) {
    this.#plan = plan;
    this.#createSerf = createSerf;
    const { conditions, encrypted, operations = [], profile, seed, settings, steps } = plan;
    const timing = timingProfiles[profile];
    const config = { timing, ...settings };
    const world = new ClusterSimulator({ seed, conditions, config, history: this.#trace });
    this.#world = world;
    const seedNames = plan.nodes.map((_, index) => nodeName(index));
    this.#operator = new Operator(world, new SeededRandom(seed, 0xf003), seedNames);
    if (encrypted) this.#keys = new KeyRotator(world, this.#operator);
    // Each restart at a new address sends a few queries about where peers have that member on
    // record.
    const messages = 20 * (steps.length + plan.nodes.length) + countMessages(steps);
    const names = plan.nodes.length + countAddedNames(operations);
    const watched = plan.nodes.some(({ isBalancer }) => isBalancer) ? plan.nodes.length : 0;
    this.#monitor = new InvariantMonitor(world, timing, { names, messages, watched });
    if (plan.comparesExtensions === true) this.#monitor.revivalLog = new RevivalLog(world);
    world.observer = this.#monitor;
  }

  run(): TrialOutcome {
    let failure: TrialOutcome["failure"];
    let healedAfter = 0;
    try {
      this.#schedule();
      this.#runFaultPhase();
      healedAfter = this.#awaitConvergence();
      this.#runOperations();
    } catch (error) {
      const rule = error instanceof Violation ? error.rule : "nothing throws";
      const stack = error instanceof Violation ? "" : `\n${(error as Error).stack ?? ""}`;
      failure = { rule, message: `${getErrorMessage(error)}${stack}` };
    }
    const { digest, lines } = this.#trace;
    const { falseAlarms } = this.#monitor;
    const counts = { ...sumCounters(this.#monitor.processChecks.keys()), falseAlarms };
    const revivals = this.#monitor.revivalLog?.revivals ?? [];
    return {
      digest,
      failure,
      healedAfter,
      neededOperator: this.#neededOperator,
      revivals,
      lines,
      counts,
    };
  }

  #schedule(): void {
    const world = this.#world;
    const { faults } = this.#monitor;
    const { nodes, steps, trouble } = this.#plan;
    for (const [index, { startAt }] of nodes.entries()) {
      const node = world.add(nodeName(index));
      world.at(startAt, () => this.#start(node));
    }
    for (const step of steps) {
      const [begin, end] = this.#prepare(step);
      const lasts = step.end > step.begin;
      world.at(step.begin, () => {
        this.#trace.line(world.now, `begins: ${describeStep(step)}`);
        if (lasts) faults.begin(getAffectedNodes(step));
        if (step.kind === "crash" || step.kind === "twin") faults.recordGlobalFault(world.now);
        begin();
      });
      if (!lasts) continue;
      world.at(step.end, () => {
        this.#trace.line(world.now, `ends: ${describeStep(step)}`);
        faults.end(world.now, getAffectedNodes(step));
        end?.();
      });
    }
    for (let at = pairsInterval; at < trouble; at += pairsInterval) {
      world.at(at, () => this.#monitor.checkFailedViews());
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
    const restart = (mode: RestartMode) => () => {
      if (mode !== "never") this.#start(node, mode === "elsewhere");
    };
    switch (step.kind) {
      case "crash":
        return [() => world.crash(node, step.disk, step.hostEnds), restart(step.comeback)];
      case "leave":
        return [() => this.#operator.leave(node, step.leaveKind), restart(step.comeback)];
      case "pause":
        return [() => world.pause(node), () => world.resume(node)];
      case "block":
        return [() => world.block(node), () => world.unblock(node)];
      case "full-disk":
        return [
          () => this.#keys?.fullDisks.add(step.node),
          () => this.#keys?.fullDisks.delete(step.node),
        ];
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

  #start(node: SimNode, elsewhere = false): void {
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
      createSerf: this.#createSerf,
      config: {
        ...getMemberConfig(plan),
        ...this.#plan.settings,
        keyring: this.#keys?.createKeyring(node.index),
      },
      saveKeyring: (keys) => this.#keys?.save(node.index, keys),
    });
    if (plan.isBalancer === true) {
      const names = this.#plan.nodes.map((_, index) => nodeName(index));
      process.dispatch((now) => process.serf.watchMembers(now, names, () => {}));
    }
    if (plan.seedless === true && node.startCount > 1) return;
    this.#operator.onProcessStart(process, introduced);
  }

  /** Runs the fault phase and then heals all faults. */
  #runFaultPhase(): void {
    const world = this.#world;
    const { faults } = this.#monitor;
    const { conditions, nodes, trouble } = this.#plan;
    const isFaulty = conditions.loss + conditions.duplication + conditions.reordering > 0;
    if (isFaulty) faults.begin([...nodes.keys()]);
    world.runUntil(trouble);
    this.#trace.line(world.now, "all heals");
    world.network.heal();
    if (isFaulty) faults.end(world.now, [...nodes.keys()]);
    faults.recordGlobalFault(world.now);
    this.#keys?.fullDisks.clear();
    for (const node of world.nodes) {
      world.resume(node);
      world.unblock(node);
    }
  }

  #runOperations(): void {
    const world = this.#world;
    const { operations = [], profile, seed, settings } = this.#plan;
    const runner = new OperationRunner({
      world,
      operator: this.#operator,
      faults: this.#monitor.faults,
      random: new SeededRandom(seed, 0xf004),
      timing: timingProfiles[profile],
      startWorker: (node) =>
        world.start(node, {
          createSerf: this.#createSerf,
          config: {
            ...getMemberConfig({ seedless: true, snapshot: false }),
            ...settings,
            keyring: this.#keys?.createKeyring(node.index),
          },
        }),
    });
    for (const operation of operations) {
      this.#trace.line(world.now, `begins: ${describeFields(operation)}`);
      runner.run(operation);
      this.#awaitConvergence();
    }
  }

  #awaitConvergence(): Millis {
    const world = this.#world;
    const begin = world.now;
    const timeout = this.#plan.profile === "wan" ? wanConvergenceTimeout : convergenceTimeout;
    const names = this.#operator.staying().map(({ name }) => name);
    // A comparison first lets the joins in progress finish, to see whether the operator is needed.
    let introduceAt = this.#plan.comparesExtensions === true ? begin + introduceInterval : begin;
    let since: Instant | undefined;
    for (;;) {
      const divergence = this.#findDivergence(names);
      if (divergence !== undefined) since = undefined;
      else since ??= world.now;
      if (since !== undefined && world.now - since >= stableTime) return since - begin;
      if (divergence !== undefined && world.now - begin > timeout) {
        throw new Violation("all agree in the end", divergence);
      }
      if (world.now >= introduceAt) {
        this.#introduce();
        introduceAt += introduceInterval;
      }
      world.run(checkInterval);
    }
  }

  /** Joins components that do not know of each other, as an operator would. */
  #introduce(): void {
    const { reconnectTimeout } = this.#plan.settings;
    const remembers = ({ startedAt }: SimProcess): boolean =>
      this.#world.now - startedAt < reconnectTimeout;
    const components = findComponents(this.#operator.staying(), remembers);
    const [first, ...rest] = components.map(([process]) => process);
    if (rest.length > 0) this.#neededOperator = true;
    for (const process of rest) {
      if (first !== undefined && process !== undefined) this.#operator.introduce(process, first);
    }
  }

  /**
   * Describes why the cluster has not converged. `names` were in use when the faults healed, and
   * each must still be held by some process.
   */
  #findDivergence(names: readonly string[]): string | undefined {
    const { leaving, sentEvents, tags } = this.#operator;
    const live = this.#world.processes();
    const leaver = live.find((process) => leaving.has(process));
    if (leaver !== undefined) return `${leaver.name} has not left`;
    // Two processes with the same name both survive if no other member can vote.
    if (live.length === 2 && live[0]?.name === live[1]?.name) return undefined;
    const lost = names.find((name) => !live.some((process) => process.name === name));
    if (lost !== undefined) return `nobody has the name ${lost} any more`;
    return (
      findDisagreement({ live, nodes: this.#world.nodes, tags }) ??
      findUndeliveredEvent(live, sentEvents, this.#monitor, this.#plan.settings.eventBuffer) ??
      this.#operator.findPendingCommand() ??
      this.#keys?.findMismatch(live) ??
      findUndrainedQueue(live)
    );
  }
}

/**
 * Returns an allowance for the events that a plan's bursts send and the queries of its key
 * rotations.
 */
function countMessages(steps: readonly TrialStep[]): number {
  const bursts = steps.map((step) => (step.kind === "burst" ? step.count : 0));
  const rotations = steps.filter(({ kind }) => kind === "rotation").length;
  return bursts.reduce((sum, count) => sum + count, 0) + 1_000 * rotations;
}

function sumCounters(processes: Iterable<SimProcess>): Record<string, number> {
  const sums: Record<string, number> = {};
  for (const { serf } of processes) {
    for (const counters of [serf.swimCounters, serf.counters]) {
      for (const [name, count] of Object.entries(counters)) {
        if (typeof count === "number") sums[name] = (sums[name] ?? 0) + count;
      }
    }
  }
  return sums;
}
