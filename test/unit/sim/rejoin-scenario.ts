import {
  type RandomSource,
  randomIntBelow,
  SeededRandom,
  shuffle,
} from "../../../src/base/random.ts";
import { type Instant, type Millis, minutes, seconds } from "../../../src/base/units.ts";
import type { SeedSource } from "../../../src/serf/extensions/seed-joiner.ts";
import { ClusterSimulator, type SimNode } from "../../../src/sim/engine/cluster-simulator.ts";
import { noopLogger } from "../../../src/sim/engine/sim-process.ts";

export interface RejoinReport {
  readonly members: number;
  /**
   * Time from the last start or stop until all running members saw each other. Infinite on timeout.
   */
  readonly togetherAfter: Millis;
  /** The members known to the agent that should have stayed alone. */
  readonly apart: readonly string[];
  /** A log of the scenario, one line per action. */
  readonly story: readonly string[];
}

/** The ways in which a process stops: graceful leave, SIGKILL or host failure. */
const stopModes = ["leave", "kill", "lose"] as const;

/** Maximum time to wait for convergence. */
const convergenceTimeout: Millis = minutes(10);

/** Interval between convergence checks. */
const pollInterval: Millis = 100;

/**
 * Repeatedly stops, kills and restarts some or all members of a cluster whose seeds form a
 * connected graph. Afterwards all running members must form one cluster, and an agent that left
 * gracefully and is nobody's seed must stay alone.
 */
export function runRejoinScenario(seed: number): RejoinReport {
  return new RejoinScenario(seed).run();
}

class RejoinScenario {
  readonly #random: SeededRandom;
  readonly #world: ClusterSimulator;
  readonly #nodes: readonly SimNode[];
  readonly #graph: SeedGraph;
  readonly #log: string[] = [];
  /** Time of the last scheduled stop or start, and of the last one that has happened. */
  #busyUntil: Instant = 0;
  #lastChange: Instant = 0;
  /** Time since which all running members have seen each other, or undefined if they do not. */
  #convergedSince: Instant | undefined;

  constructor(seed: number) {
    const random = new SeededRandom(seed, 0x5eed);
    this.#random = random;
    this.#world = new ClusterSimulator({ seed });
    const members = 2 + randomIntBelow(random, random.next() < 0.8 ? 10 : 40);
    this.#nodes = Array.from({ length: members }, (_, index) => this.#world.add(`n${index}`));
    this.#graph = generateSeedGraph(random, members);
  }

  run(): RejoinReport {
    for (const node of this.#nodes) this.#startAfter(node, this.#random.next() * seconds(10));
    this.#runUntil(seconds(30));
    const standalone = this.#world.add("apart");
    this.#joinLeaveAndRestart(standalone);
    for (let rounds = 1 + randomIntBelow(this.#random, 4); rounds > 0; rounds -= 1) {
      this.#stopRandomNodes();
      if (this.#random.next() < 0.5) this.#runUntil(this.#busyUntil + seconds(20));
    }
    const end = this.#busyUntil + convergenceTimeout;
    while (this.#convergedSince === undefined && this.#world.now < end) {
      this.#runUntil(this.#world.now + pollInterval);
    }
    const since = this.#convergedSince ?? Number.POSITIVE_INFINITY;
    return {
      members: this.#nodes.length,
      togetherAfter: Math.max(0, since - this.#lastChange),
      apart: (standalone.process?.serf.members() ?? []).flatMap(({ name }) =>
        name === standalone.name ? [] : [name],
      ),
      story: this.#log,
    };
  }

  /** Joins `node` manually, makes it leave, and starts an unrelated agent at the same address. */
  #joinLeaveAndRestart(node: SimNode): void {
    this.#world.start(node).join([this.#world.node(0)]);
    this.#world.run(seconds(5));
    this.#stop(node, "leave");
    this.#world.run(seconds(10));
    this.#world.start(node);
  }

  /**
   * Stops one, some or all members, each in a random way. Most restart later, possibly at another
   * address.
   */
  #stopRandomNodes(): void {
    const random = this.#random;
    const maxDowntime = random.next() < 0.5 ? seconds(10) : minutes(5);
    const count =
      random.next() < 0.3 ? this.#nodes.length : 1 + randomIntBelow(random, this.#nodes.length);
    const order = [...this.#nodes];
    shuffle(random, order);
    const staying = new Set(this.#nodes.map(({ index }) => index));
    for (const node of order.slice(0, count)) {
      const wait = random.next() * seconds(5);
      const mode = stopModes[randomIntBelow(random, stopModes.length)] ?? "leave";
      const endsAt = this.#world.now + wait;
      this.#world.at(endsAt, () => this.#stop(node, mode));
      this.#busyUntil = Math.max(this.#busyUntil, endsAt);
      staying.delete(node.index);
      if (random.next() < 0.1 && staying.size > 0 && isConnected(this.#graph, staying)) continue;
      staying.add(node.index);
      // A leave takes a few seconds.
      const downtime = (mode === "leave" ? seconds(4) : 200) + random.next() * maxDowntime;
      this.#startAfter(node, wait + downtime);
    }
    this.#runUntil(this.#busyUntil);
  }

  #stop(node: SimNode, mode: (typeof stopModes)[number]): void {
    const { process } = node;
    if (process?.isRunning !== true || process.serf.state !== "alive") return;
    this.#record(`${node.name}: ${mode}`);
    this.#lastChange = this.#world.now;
    if (mode !== "leave") {
      this.#world.crash(node, "kept", mode === "lose");
      return;
    }
    const end = (): void => this.#world.crash(node);
    process.dispatch((now) => process.serf.leave(now, () => this.#world.at(this.#world.now, end)));
  }

  #startAfter(node: SimNode, wait: Millis): void {
    const when = this.#world.now + wait;
    this.#busyUntil = Math.max(this.#busyUntil, when);
    this.#world.at(when, () => {
      if (node.process?.up === true) return;
      this.#record(`${node.name}: start`);
      this.#lastChange = when;
      const process = this.#world.start(node, { elsewhere: this.#random.next() < 0.2 });
      process.dispatch((now) =>
        process.serf.joinSeeds(now, {
          required:
            this.#graph[node.index]?.map((indices) => this.#createSeedSource(indices)) ?? [],
          optional: [],
          replay: false,
          interval: seconds(30),
          maxRetries: 0,
          log: noopLogger,
          onContact: noop,
          onGiveUp: noop,
        }),
      );
    });
  }

  /** Simulates a DNS name that resolves to the current or last addresses of the given nodes. */
  #createSeedSource(indices: readonly number[]): SeedSource {
    const find: SeedSource["resolve"] = (now, done) =>
      done(
        now,
        indices.map((index) => this.#nodes[index]?.address ?? removedSeedAddress),
      );
    return { text: indices.join(), resolve: find };
  }

  #runUntil(end: Instant): void {
    while (this.#world.now < end) {
      this.#world.runUntil(Math.min(end, this.#world.now + pollInterval));
      if (!this.#isConverged()) this.#convergedSince = undefined;
      else this.#convergedSince ??= this.#world.now;
    }
  }

  #isConverged(): boolean {
    const running = this.#nodes.flatMap(({ process }) => (process?.up === true ? [process] : []));
    return running.every(({ serf }) =>
      running.every(({ name }) => serf.member(name)?.status === "alive"),
    );
  }

  #record(line: string): void {
    this.#log.push(`${(this.#world.now / 1_000).toFixed(1)} s ${line}`);
  }
}

/** The address of a seed that was permanently removed. */
const removedSeedAddress = { ip: Uint8Array.of(10, 0xff, 0xff, 1), port: 7_946 };

const noop = (): void => {};

/**
 * The seeds of each member. A seed lists several members if it is a DNS name with several
 * addresses.
 */
type SeedGraph = readonly (readonly (readonly number[])[])[];

/** An index that belongs to no node. */
const removedSeed = -1;

/**
 * Generates a connected seed graph. Usually all members share a few seeds, which need no seeds
 * themselves; otherwise the members form a chain or a tree. Some seeds point to permanently removed
 * hosts.
 */
function generateSeedGraph(random: RandomSource, members: number): SeedGraph {
  const seeds: number[][][] = Array.from({ length: members }, () => []);
  const shape = (["star", "star", "name", "chain", "tree"] as const)[randomIntBelow(random, 5)];
  const named = Array.from({ length: Math.min(members, 3) }, (_, index) => index);
  for (let index = 1; index < members; index += 1) {
    const parent =
      shape === "chain" ? index - 1 : shape === "tree" ? randomIntBelow(random, index) : 0;
    if (shape === "name") seeds[index]?.push(named);
    else if (shape === "tree" && random.next() < 0.3) seeds[parent]?.push([index]);
    else seeds[index]?.push([parent]);
    if (random.next() < 0.1) seeds[index]?.push([randomIntBelow(random, members)]);
    if (random.next() < 0.1) seeds[index]?.push([removedSeed]);
  }
  return seeds;
}

/** Returns true if the seed graph connects all of `members`, ignoring edge direction. */
function isConnected(graph: SeedGraph, members: ReadonlySet<number>): boolean {
  const [first] = members;
  if (first === undefined) return true;
  const reached = new Set([first]);
  for (const from of reached) {
    for (const to of members) {
      if (hasSeed(graph, from, to) || hasSeed(graph, to, from)) reached.add(to);
    }
  }
  return reached.size === members.size;
}

function hasSeed(graph: SeedGraph, from: number, to: number): boolean {
  return graph[from]?.some((indices) => indices.includes(to)) === true;
}
