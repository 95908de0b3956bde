import { randomIntBelow, SeededRandom } from "#base/random.js";
import { type Instant, type Millis, seconds } from "#base/units.js";
import type { SerfEvent } from "#serf/events.js";
import { defaultNetworkConditions, type NetworkFault } from "#sim/network.js";
import type { SimProcess } from "#sim/process.js";
import { World, type WorldNode } from "#sim/world.js";

/** A fault scenario for measuring detection latency and false positives. */
type Ordeal =
  /** One process is killed while its host stays up. */
  | { readonly kind: "kill" }
  /** One process is killed and restarted at the same address after `after`. */
  | { readonly kind: "restart"; readonly after: Millis }
  /** Every process is killed and restarted once, at random and possibly overlapping times. */
  | { readonly kind: "restart storm"; readonly after: Millis }
  /** A third of the processes are suspended for `time`, three times. */
  | { readonly kind: "pause"; readonly time: Millis }
  /** Like `pause`, but timers keep firing. This is the anomaly from the Lifeguard paper. */
  | { readonly kind: "block"; readonly time: Millis }
  /** A third of the nodes are partitioned from the rest for `time`. */
  | { readonly kind: "partition"; readonly time: Millis }
  /** No faults other than the configured network conditions. */
  | { readonly kind: "calm" };

export interface DetectionOptions {
  readonly seed: number;
  readonly members: number;
  readonly ordeal: Ordeal;
  /** See {@link SwimConfig.refusals}. */
  readonly refusals: boolean;
  /** Fraction of packets that are dropped. */
  readonly loss?: number;
  /**
   * Fraction of nodes that refuse TCP connections during the scenario, even while their agent is
   * running.
   */
  readonly refusing?: number;
  /** How long to simulate after the scenario starts. */
  readonly watched?: Millis;
}

export interface Detection {
  /**
   * Time from the kill until the first and the last member detected it. Undefined if that never
   * happened.
   */
  readonly first: Millis | undefined;
  readonly last: Millis | undefined;
  /**
   * Number of `member-failed` events for a process that had been up for longer than
   * `propagationTime`.
   */
  readonly falseAlarms: number;
  /** The subset of `falsePositives` whose subject was not affected by any fault. */
  readonly falseAlarmsOfHealthy: number;
  /** Number of `member-failed` events for a process that had only just restarted. */
  readonly lateAlarms: number;
  /** Total datagrams sent and TCP connections opened during the scenario. */
  readonly packets: number;
  readonly dials: number;
  /** Number of suspicions that were cut short by a refused connection. */
  readonly shortened: number;
}

/** Time for the cluster to converge and for its broadcast queues to drain. */
const calmTime: Millis = seconds(40);

/** Larger clusters start already converged instead of joining. */
const largestJoin = 100;

/** Time allowed for a dead message to propagate. */
const newsTime: Millis = seconds(1);

/** Faults start at a random time within this window after {@link warmUpTime}. */
const spread: Millis = seconds(3);

/** Simulates one scenario. The result is deterministic for given options. */
export function detect(options: DetectionOptions): Detection {
  return new DetectionRun(options).run();
}

class DetectionRun {
  readonly #options: DetectionOptions;
  readonly #world: World;
  readonly #random: SeededRandom;
  /** Names of the nodes that a fault was injected into. */
  readonly #touched = new Set<string>();
  readonly #told = new Map<string, Instant>();
  #killed: { readonly name: string; readonly at: Instant } | undefined;
  #falseAlarms = 0;
  #lateAlarms = 0;
  #falseAlarmsOfHealthy = 0;

  constructor(options: DetectionOptions) {
    const { refusals, seed } = options;
    this.#options = options;
    this.#random = new SeededRandom(seed, 0xf010);
    const config = { coalescePeriod: 0, refusals };
    this.#world = new World({ seed, config, conditions: defaultNetworkConditions });
  }

  run(): Detection {
    const world = this.#world;
    const { loss = 0, members, refusing = 0, watched = seconds(60) } = this.#options;
    const names = Array.from({ length: members }, (_, index) => `n${index}`);
    if (members > largestJoin) world.populate(names);
    else for (const node of names.map((name) => world.add(name))) this.#start(node);
    world.run(calmTime);
    world.observer = { onEvent: (process, event) => this.#hear(process, event) };
    const before = this.#count();
    world.network.conditions = { ...world.network.conditions, loss };
    if (refusing > 0) {
      const refusers = this.#pick(Math.ceil(members * refusing)).map(({ index }) => index);
      world.network.injectFault(world.now, { kind: "refusal", nodes: refusers });
    }
    this.#begin();
    world.run(watched);
    const after = this.#count();
    const told = [...this.#told.values()].sort((one, other) => one - other);
    const killedAt = this.#killed?.at ?? 0;
    const all = told.length >= members - 1;
    const [first] = told;
    return {
      first: first === undefined ? undefined : first - killedAt,
      last: all ? (told.at(-1) ?? 0) - killedAt : undefined,
      falseAlarms: this.#falseAlarms,
      falseAlarmsOfHealthy: this.#falseAlarmsOfHealthy,
      lateAlarms: this.#lateAlarms,
      packets: after.packets - before.packets,
      dials: after.dials - before.dials,
      shortened: after.shortened - before.shortened,
    };
  }

  #begin(): void {
    const world = this.#world;
    const { members, ordeal } = this.#options;
    const third = Math.ceil(members / 3);
    const soon = (): Instant => world.now + this.#random.next() * spread;
    switch (ordeal.kind) {
      case "kill":
      case "restart":
        for (const node of this.#pick(1)) this.#kill(node, soon(), ordeal);
        return;
      case "restart storm":
        for (const node of world.nodes) {
          this.#kill(node, world.now + 5 * this.#random.next() * spread, ordeal);
        }
        return;
      case "pause":
      case "block": {
        const { kind, time } = ordeal;
        for (const node of this.#pick(third)) {
          this.#touched.add(node.name);
          for (const turn of [0, 1, 2]) {
            const at = soon() + turn * (time + spread);
            world.at(at, () => (kind === "pause" ? world.pause(node) : world.block(node)));
            world.at(at + time, () =>
              kind === "pause" ? world.resume(node) : world.unblock(node),
            );
          }
        }
        return;
      }
      case "partition": {
        const cut = this.#pick(third).map(({ index }) => index);
        const rest = world.nodes.map(({ index }) => index).filter((index) => !cut.includes(index));
        const links = { from: cut, to: rest, both: true };
        const fault: NetworkFault = { kind: "partition", period: 0, ...links };
        for (const { name } of world.nodes) this.#touched.add(name);
        world.network.injectFault(world.now, fault);
        world.at(world.now + ordeal.time, () => world.network.clearFault(fault));
        return;
      }
      case "calm":
    }
  }

  #kill(node: WorldNode, at: Instant, ordeal: Ordeal): void {
    const world = this.#world;
    this.#touched.add(node.name);
    world.at(at, () => {
      if (ordeal.kind === "kill") this.#killed = { name: node.name, at: world.now };
      world.crash(node);
    });
    if ("after" in ordeal) world.at(at + ordeal.after, () => this.#start(node));
  }

  /** Starts a node and joins it through a random running peer. */
  #start(node: WorldNode): void {
    const world = this.#world;
    const others = world.nodes.filter(
      (other) => other !== node && other.process?.isRunning === true,
    );
    const process = world.start(node);
    const other = others[randomIntBelow(this.#random, Math.max(1, others.length))];
    if (other !== undefined) process.join([other], true);
  }

  #hear(process: SimProcess, event: SerfEvent): void {
    if (event.kind !== "member-failed") return;
    for (const { name } of event.members) {
      if (name === this.#killed?.name) {
        if (!this.#told.has(process.name)) this.#told.set(process.name, this.#world.now);
        continue;
      }
      const node = this.#world.nodes.find((one) => one.name === name);
      if (node?.process?.up !== true) continue;
      if (this.#world.now - node.process.startedAt < newsTime) {
        this.#lateAlarms += 1;
        continue;
      }
      this.#falseAlarms += 1;
      if (!this.#touched.has(name)) this.#falseAlarmsOfHealthy += 1;
    }
  }

  #pick(count: number): WorldNode[] {
    const left = [...this.#world.nodes];
    return Array.from({ length: count }, () => {
      const [node] = left.splice(randomIntBelow(this.#random, left.length), 1);
      return node as WorldNode;
    });
  }

  #count(): { packets: number; dials: number; shortened: number } {
    const sums = { packets: 0, dials: 0, shortened: 0 };
    for (const { serf } of this.#world.processes()) {
      sums.packets += serf.swimCounters.packetsSent;
      sums.dials += serf.swimCounters.streamsDialled;
      sums.shortened += serf.swimCounters.suspicionsShortened;
    }
    return sums;
  }
}
