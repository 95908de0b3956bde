import { type Random, randomIntBelow, SeededRandom, shuffle } from "../../src/base/random.js";
import { type Instant, type Millis, minutes, seconds } from "../../src/base/units.js";
import type { SeedSource } from "../../src/serf/seeds.js";
import { silentLog } from "../../src/sim/engine/process.js";
import { World, type WorldNode } from "../../src/sim/engine/world.js";

export interface ReunionReport {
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
const ends = ["leave", "kill", "lose"] as const;

/** Maximum time to wait for convergence. */
const patience: Millis = minutes(10);

/** Interval between convergence checks. */
const step: Millis = 100;

/**
 * Repeatedly stops, kills and restarts some or all members of a cluster whose seeds form a
 * connected graph. Afterwards all running members must form one cluster, and an agent that left
 * gracefully and is nobody's seed must stay alone.
 */
export function runReunion(seed: number): ReunionReport {
  return new Reunion(seed).run();
}

class Reunion {
  readonly #random: SeededRandom;
  readonly #world: World;
  readonly #nodes: readonly WorldNode[];
  readonly #graph: SeedGraph;
  readonly #story: string[] = [];
  /** Time of the last scheduled stop or start, and of the last one that has happened. */
  #busyUntil: Instant = 0;
  #lastChange: Instant = 0;
  /** Time since which all running members have seen each other, or undefined if they do not. */
  #togetherSince: Instant | undefined;

  constructor(seed: number) {
    const random = new SeededRandom(seed, 0x5eed);
    this.#random = random;
    this.#world = new World({ seed });
    const members = 2 + randomIntBelow(random, random.next() < 0.8 ? 10 : 40);
    this.#nodes = Array.from({ length: members }, (_, index) => this.#world.add(`n${index}`));
    this.#graph = drawSeeds(random, members);
  }

  run(): ReunionReport {
    for (const node of this.#nodes) this.#startAfter(node, this.#random.next() * seconds(10));
    this.#watchUntil(seconds(30));
    const apart = this.#world.add("apart");
    this.#part(apart);
    for (let turns = 1 + randomIntBelow(this.#random, 4); turns > 0; turns -= 1) {
      this.#disturb();
      if (this.#random.next() < 0.5) this.#watchUntil(this.#busyUntil + seconds(20));
    }
    const end = this.#busyUntil + patience;
    while (this.#togetherSince === undefined && this.#world.now < end) {
      this.#watchUntil(this.#world.now + step);
    }
    const since = this.#togetherSince ?? Number.POSITIVE_INFINITY;
    return {
      members: this.#nodes.length,
      togetherAfter: Math.max(0, since - this.#lastChange),
      apart: (apart.process?.serf.members() ?? []).flatMap(({ name }) =>
        name === apart.name ? [] : [name],
      ),
      story: this.#story,
    };
  }

  /** Joins `node` manually, makes it leave, and starts an unrelated agent at the same address. */
  #part(node: WorldNode): void {
    this.#world.start(node).join([this.#world.node(0)]);
    this.#world.run(seconds(5));
    this.#end(node, "leave");
    this.#world.run(seconds(10));
    this.#world.start(node);
  }

  /**
   * Stops one, some or all members, each in a random way. Most restart later, possibly at another
   * address.
   */
  #disturb(): void {
    const random = this.#random;
    const away = random.next() < 0.5 ? seconds(10) : minutes(5);
    const count =
      random.next() < 0.3 ? this.#nodes.length : 1 + randomIntBelow(random, this.#nodes.length);
    const order = [...this.#nodes];
    shuffle(random, order);
    const staying = new Set(this.#nodes.map(({ index }) => index));
    for (const node of order.slice(0, count)) {
      const wait = random.next() * seconds(5);
      const way = ends[randomIntBelow(random, ends.length)] ?? "leave";
      const endsAt = this.#world.now + wait;
      this.#world.at(endsAt, () => this.#end(node, way));
      this.#busyUntil = Math.max(this.#busyUntil, endsAt);
      staying.delete(node.index);
      if (random.next() < 0.1 && staying.size > 0 && isConnected(this.#graph, staying)) continue;
      staying.add(node.index);
      // A leave takes a few seconds.
      const back = (way === "leave" ? seconds(4) : 200) + random.next() * away;
      this.#startAfter(node, wait + back);
    }
    this.#watchUntil(this.#busyUntil);
  }

  #end(node: WorldNode, way: (typeof ends)[number]): void {
    const { process } = node;
    if (process?.isRunning !== true || process.serf.state !== "alive") return;
    this.#tell(`${node.name}: ${way}`);
    this.#lastChange = this.#world.now;
    if (way !== "leave") {
      this.#world.crash(node, "kept", way === "lose");
      return;
    }
    const end = (): void => this.#world.crash(node);
    process.dispatch((now) => process.serf.leave(now, () => this.#world.at(this.#world.now, end)));
  }

  #startAfter(node: WorldNode, wait: Millis): void {
    const when = this.#world.now + wait;
    this.#busyUntil = Math.max(this.#busyUntil, when);
    this.#world.at(when, () => {
      if (node.process?.up === true) return;
      this.#tell(`${node.name}: start`);
      this.#lastChange = when;
      const process = this.#world.start(node, { elsewhere: this.#random.next() < 0.2 });
      process.dispatch((now) =>
        process.serf.joinSeeds(now, {
          required: this.#graph[node.index]?.map((group) => this.#sourceOf(group)) ?? [],
          optional: [],
          replay: false,
          interval: seconds(30),
          maxRetries: 0,
          log: silentLog,
          onContact: ignore,
          onGiveUp: ignore,
        }),
      );
    });
  }

  /** Simulates a DNS name that resolves to the current or last addresses of the given nodes. */
  #sourceOf(group: readonly number[]): SeedSource {
    const find: SeedSource["resolve"] = (now, done) =>
      done(
        now,
        group.map((index) => this.#nodes[index]?.address ?? nobody),
      );
    return { text: group.join(), resolve: find };
  }

  #watchUntil(end: Instant): void {
    while (this.#world.now < end) {
      this.#world.runUntil(Math.min(end, this.#world.now + step));
      if (!this.#isTogether()) this.#togetherSince = undefined;
      else this.#togetherSince ??= this.#world.now;
    }
  }

  #isTogether(): boolean {
    const living = this.#nodes.flatMap(({ process }) => (process?.up === true ? [process] : []));
    return living.every(({ serf }) =>
      living.every(({ name }) => serf.member(name)?.status === "alive"),
    );
  }

  #tell(line: string): void {
    this.#story.push(`${(this.#world.now / 1_000).toFixed(1)} s ${line}`);
  }
}

/** The address of a seed that was permanently removed. */
const nobody = { ip: Uint8Array.of(10, 0xff, 0xff, 1), port: 7_946 };

const ignore = (): void => {};

/**
 * The seeds of each member. A seed lists several members if it is a DNS name with several
 * addresses.
 */
type SeedGraph = readonly (readonly (readonly number[])[])[];

/** An index that belongs to no node. */
const removed = -1;

/**
 * Generates a connected seed graph. Usually all members share a few seeds, which need no seeds
 * themselves; otherwise the members form a chain or a tree. Some seeds point to permanently removed
 * hosts.
 */
function drawSeeds(random: Random, members: number): SeedGraph {
  const seeds: number[][][] = Array.from({ length: members }, () => []);
  const shape = (["star", "star", "name", "chain", "tree"] as const)[randomIntBelow(random, 5)];
  const named = Array.from({ length: Math.min(members, 3) }, (_, index) => index);
  for (let index = 1; index < members; index += 1) {
    const other =
      shape === "chain" ? index - 1 : shape === "tree" ? randomIntBelow(random, index) : 0;
    if (shape === "name") seeds[index]?.push(named);
    else if (shape === "tree" && random.next() < 0.3) seeds[other]?.push([index]);
    else seeds[index]?.push([other]);
    if (random.next() < 0.1) seeds[index]?.push([randomIntBelow(random, members)]);
    if (random.next() < 0.1) seeds[index]?.push([removed]);
  }
  return seeds;
}

/** Returns true if the seed graph connects all of `members`, ignoring edge direction. */
function isConnected(graph: SeedGraph, members: ReadonlySet<number>): boolean {
  const [first] = members;
  if (first === undefined) return true;
  const reached = new Set([first]);
  for (const one of reached) {
    for (const other of members) {
      if (knows(graph, one, other) || knows(graph, other, one)) reached.add(other);
    }
  }
  return reached.size === members.size;
}

function knows(graph: SeedGraph, one: number, other: number): boolean {
  return graph[one]?.some((group) => group.includes(other)) === true;
}
