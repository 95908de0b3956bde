import type { RandomSource } from "../../../src/base/random.ts";
import { type Millis, minutes, seconds } from "../../../src/base/units.ts";
import { serfDefaults } from "../../../src/serf/config.ts";
import type { ClusterSimulator, SimNode } from "../../../src/sim/engine/cluster-simulator.ts";
import type { NetworkFault } from "../../../src/sim/engine/network.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import type { TimingProfile } from "../../../src/swim/config.ts";
import { Violation } from "./checkers.ts";
import type { Operation } from "./faults.ts";
import type { FaultTracker } from "./invariant-monitor.ts";
import type { Operator } from "./operator.ts";
import { pick } from "./plan.ts";

interface OperationRunnerDeps {
  readonly world: ClusterSimulator;
  readonly operator: Operator;
  readonly faults: FaultTracker;
  readonly random: RandomSource;
  readonly timing: TimingProfile;
  /** Starts an agent that has the cluster's key, but no seeds and no snapshot. */
  startWorker(node: SimNode): SimProcess;
}

/** Number of workers that join, and then leave, at the same time. */
const scaleInBatchSize = 5;

/** Time after a failure by which only the periodic reconnect still looks for the member. */
const earlySearchTime: Millis = minutes(3);

/**
 * In every reconnect interval, the members on the smaller side of a partition each try a failed
 * member. The rest is for a slow clock and for the join.
 */
const maxHealingTime: Millis = 1.2 * serfDefaults.reconnectInterval + seconds(5);

/** How long the two clusters are watched after a host has moved from one to the other. */
const reuseTime: Millis = 3 * serfDefaults.reconnectInterval;

/** Time for a broadcast to reach every member of a small cluster. */
const broadcastTime: Millis = seconds(5);

/** Only ends a wait for something that never happens. */
const waitTimeout: Millis = minutes(20);

/** Returns the number of member names that the operations add to those of the plan's nodes. */
export function countAddedNames(operations: readonly Operation[]): number {
  const counts = operations.map((operation) => {
    if (operation.kind === "scale-in") return operation.count;
    return operation.kind === "retire" ? 2 : 0;
  });
  return counts.reduce((sum, count) => sum + count, 0);
}

/**
 * Runs operations on a cluster that has converged, and checks the invariants that hold only there.
 * During a fault, for example, a member can miss a `force-leave`, as it can in Serf.
 */
export class OperationRunner {
  readonly #deps: OperationRunnerDeps;

  constructor(deps: OperationRunnerDeps) {
    this.#deps = deps;
  }

  /** An impossible operation, such as a partition of a single member, does nothing. */
  run(operation: Operation): void {
    const members = this.#deps.operator.staying();
    const hasTwins = new Set(members.map(({ name }) => name)).size < members.length;
    if (members.length === 0 || hasTwins) return;
    switch (operation.kind) {
      case "scale-in":
        this.#scaleIn(members, operation.count);
        return;
      case "long-partition":
        this.#partition(members, operation.nodes);
        return;
      case "retire":
        this.#retire(members, operation);
    }
  }

  #scaleIn(members: readonly SimProcess[], count: number): void {
    for (let remaining = count; remaining > 0; remaining -= scaleInBatchSize) {
      this.#terminate(this.#addWorkers(members, Math.min(remaining, scaleInBatchSize)));
    }
  }

  #partition(members: readonly SimProcess[], nodes: readonly number[]): void {
    const { faults, world } = this.#deps;
    const near = members.filter(({ node }) => nodes.includes(node));
    const far = members.filter(({ node }) => !nodes.includes(node));
    if (near.length === 0 || far.length === 0) return;
    const listViewsAcross = (): (string | undefined)[] => [
      ...listViews(near, far),
      ...listViews(far, near),
    ];
    // Members that have failed for good take their share of the attempts, as they do in Serf.
    for (const member of members) {
      const failed = member.serf.members().filter(({ status }) => status === "failed");
      for (const { name } of failed) this.#forceLeave(member, name, false);
    }
    const [from, to] = [near.map(({ node }) => node), far.map(({ node }) => node)];
    const fault: NetworkFault = { kind: "partition", period: 0, from, to, both: true };
    faults.begin([...from, ...to]);
    world.network.injectFault(world.now, fault);
    this.#await("the partition", () => listViewsAcross().every((status) => status === "failed"));
    world.run(earlySearchTime);
    world.network.clearFault(fault);
    faults.end(world.now, [...from, ...to]);
    if (this.#runUntil(maxHealingTime, () => listViewsAcross().includes("alive"))) return;
    throw new Violation(
      "departures do not delay healing",
      `the two sides have not met ${maxHealingTime / 1_000} s after the partition ended`,
    );
  }

  #retire(
    members: readonly SimProcess[],
    { delay, prune, target }: Extract<Operation, { kind: "retire" }>,
  ): void {
    const { random, world } = this.#deps;
    const remaining = members.filter(({ node }) => node !== target);
    if (remaining.length === 0) return;
    const [retired] =
      target === undefined
        ? this.#addWorkers(members, 1)
        : members.filter(({ node }) => node === target);
    if (retired === undefined) return;
    this.#terminate([retired]);
    world.run(delay);
    this.#forceLeave(pick(random, remaining), retired.name, prune);
    const holder = remaining.find(({ serf }) => serf.member(retired.name) !== undefined);
    if (prune && holder !== undefined) {
      throw new Violation(
        "retired members stay out",
        `${holder.name} has not pruned ${retired.name}`,
      );
    }
    this.#reuseHost(retired, remaining);
  }

  /**
   * Starts the member in a second cluster. It keeps its name, address and keys, so the clusters stay
   * apart only if no former peer reconnects to it.
   */
  #reuseHost(retired: SimProcess, formerPeers: readonly SimProcess[]): void {
    const { operator, startWorker, world } = this.#deps;
    const otherSeed = startWorker(world.add(`other${world.nodes.length + 1}`));
    const reused = startWorker(world.node(retired.node));
    operator.introduce(reused, otherSeed);
    const haveMerged = (): boolean => listViews(formerPeers, [reused, otherSeed]).includes("alive");
    if (this.#runUntil(reuseTime, haveMerged)) {
      throw new Violation(
        "retired members stay out",
        `${retired.name} was found in the cluster of ${otherSeed.name}`,
      );
    }
    for (const { node } of [otherSeed, reused]) world.crash(world.node(node));
  }

  #addWorkers(members: readonly SimProcess[], count: number): SimProcess[] {
    const { operator, random, startWorker, world } = this.#deps;
    const workers = Array.from({ length: count }, () => {
      const worker = startWorker(world.add(`worker${world.nodes.length + 1}`));
      operator.introduce(worker, pick(random, members));
      return worker;
    });
    this.#await("a join", () => listViews(members, workers).every((status) => status === "alive"));
    return workers;
  }

  /** Stops agents as SIGTERM does. */
  #terminate(processes: readonly SimProcess[]): void {
    const { operator, world } = this.#deps;
    for (const { node } of processes) operator.leave(world.node(node), "restart");
    this.#await("a leave", () => processes.every(({ up }) => !up));
  }

  #forceLeave(member: SimProcess, name: string, prune: boolean): void {
    const { operator, world } = this.#deps;
    const target = world.nodes.findIndex((node) => node.name === name);
    operator.act({ kind: "force-leave", node: member.node, target, prune });
    world.run(broadcastTime);
  }

  #await(what: string, isDone: () => boolean): void {
    if (this.#runUntil(waitTimeout, isDone)) return;
    throw new Violation("all agree in the end", `${what} was not noticed by every member`);
  }

  /** Returns false if the condition does not come true within `timeout`. */
  #runUntil(timeout: Millis, condition: () => boolean): boolean {
    const { timing, world } = this.#deps;
    const deadline = world.now + timeout;
    while (!condition()) {
      if (world.now >= deadline) return false;
      world.run(timing.probeTimeout);
    }
    return true;
  }
}

/** Returns the status of each subject in the member list of each viewer. */
function listViews(
  viewers: readonly SimProcess[],
  subjects: readonly SimProcess[],
): (string | undefined)[] {
  return viewers.flatMap(({ serf }) => subjects.map(({ name }) => serf.member(name)?.status));
}
