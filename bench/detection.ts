import { randomIntBelow, SeededRandom } from "#base/random.js";
import { type Instant, type Millis, seconds } from "#base/units.js";
import type { SerfEvent } from "#serf/events.js";
import { ClusterSimulator, type SimNode } from "#sim/cluster-simulator.js";
import { defaultNetworkConditions, type NetworkFault } from "#sim/network.js";
import type { SimProcess } from "#sim/sim-process.js";

/** A fault scenario for measuring detection latency and false positives. */
type FaultScenario =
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
  readonly scenario: FaultScenario;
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
  readonly duration?: Millis;
}

export interface DetectionResult {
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
  readonly falsePositives: number;
  /** The subset of `falsePositives` whose subject was not affected by any fault. */
  readonly healthyFalsePositives: number;
  /** Number of `member-failed` events for a process that had only just restarted. */
  readonly staleFailures: number;
  /** Total datagrams sent and TCP connections opened during the scenario. */
  readonly packets: number;
  readonly dials: number;
  /** Number of suspicions that were cut short by a refused connection. */
  readonly shortened: number;
}

/** Time for the cluster to converge and for its broadcast queues to drain. */
const warmUpTime: Millis = seconds(40);

/** Larger clusters start already converged instead of joining. */
const maxJoinedClusterSize = 100;

/** Time allowed for a dead message to propagate. */
const propagationTime: Millis = seconds(1);

/** Faults start at a random time within this window after {@link warmUpTime}. */
const faultWindow: Millis = seconds(3);

/** Simulates one scenario. The result is deterministic for given options. */
export function measureDetection(options: DetectionOptions): DetectionResult {
  return new DetectionRun(options).run();
}

class DetectionRun {
  readonly #options: DetectionOptions;
  readonly #world: ClusterSimulator;
  readonly #random: SeededRandom;
  /** Names of the nodes that a fault was injected into. */
  readonly #affected = new Set<string>();
  readonly #detectedAt = new Map<string, Instant>();
  #killed: { readonly name: string; readonly at: Instant } | undefined;
  #falsePositives = 0;
  #staleFailures = 0;
  #healthyFalsePositives = 0;

  constructor(options: DetectionOptions) {
    const { refusals, seed } = options;
    this.#options = options;
    this.#random = new SeededRandom(seed, 0xf010);
    const config = { coalescePeriod: 0, refusals };
    this.#world = new ClusterSimulator({ seed, config, conditions: defaultNetworkConditions });
  }

  run(): DetectionResult {
    const world = this.#world;
    const { loss = 0, members, refusing = 0, duration = seconds(60) } = this.#options;
    const names = Array.from({ length: members }, (_, index) => `n${index}`);
    if (members > maxJoinedClusterSize) world.populate(names);
    else for (const node of names.map((name) => world.add(name))) this.#start(node);
    world.run(warmUpTime);
    world.observer = { onEvent: (process, event) => this.#handleEvent(process, event) };
    const before = this.#sumCounters();
    world.network.conditions = { ...world.network.conditions, loss };
    if (refusing > 0) {
      const refusers = this.#pick(Math.ceil(members * refusing)).map(({ index }) => index);
      world.network.injectFault(world.now, { kind: "refusal", nodes: refusers });
    }
    this.#injectFaults();
    world.run(duration);
    const after = this.#sumCounters();
    const detectionTimes = [...this.#detectedAt.values()].sort((a, b) => a - b);
    const killedAt = this.#killed?.at ?? 0;
    const isDetectedByAll = detectionTimes.length >= members - 1;
    const [first] = detectionTimes;
    return {
      first: first === undefined ? undefined : first - killedAt,
      last: isDetectedByAll ? (detectionTimes.at(-1) ?? 0) - killedAt : undefined,
      falsePositives: this.#falsePositives,
      healthyFalsePositives: this.#healthyFalsePositives,
      staleFailures: this.#staleFailures,
      packets: after.packets - before.packets,
      dials: after.dials - before.dials,
      shortened: after.shortened - before.shortened,
    };
  }

  #injectFaults(): void {
    const world = this.#world;
    const { members, scenario } = this.#options;
    const third = Math.ceil(members / 3);
    const randomStart = (): Instant => world.now + this.#random.next() * faultWindow;
    switch (scenario.kind) {
      case "kill":
      case "restart":
        for (const node of this.#pick(1)) this.#kill(node, randomStart(), scenario);
        return;
      case "restart storm":
        for (const node of world.nodes) {
          this.#kill(node, world.now + 5 * this.#random.next() * faultWindow, scenario);
        }
        return;
      case "pause":
      case "block": {
        const { kind, time } = scenario;
        for (const node of this.#pick(third)) {
          this.#affected.add(node.name);
          for (const cycle of [0, 1, 2]) {
            const at = randomStart() + cycle * (time + faultWindow);
            world.at(at, () => (kind === "pause" ? world.pause(node) : world.block(node)));
            world.at(at + time, () =>
              kind === "pause" ? world.resume(node) : world.unblock(node),
            );
          }
        }
        return;
      }
      case "partition": {
        const minority = this.#pick(third).map(({ index }) => index);
        const rest = world.nodes
          .map(({ index }) => index)
          .filter((index) => !minority.includes(index));
        const links = { from: minority, to: rest, both: true };
        const fault: NetworkFault = { kind: "partition", period: 0, ...links };
        for (const { name } of world.nodes) this.#affected.add(name);
        world.network.injectFault(world.now, fault);
        world.at(world.now + scenario.time, () => world.network.clearFault(fault));
        return;
      }
      case "calm":
    }
  }

  #kill(node: SimNode, at: Instant, scenario: FaultScenario): void {
    const world = this.#world;
    this.#affected.add(node.name);
    world.at(at, () => {
      if (scenario.kind === "kill") this.#killed = { name: node.name, at: world.now };
      world.crash(node);
    });
    if ("after" in scenario) world.at(at + scenario.after, () => this.#start(node));
  }

  /** Starts a node and joins it through a random running peer. */
  #start(node: SimNode): void {
    const world = this.#world;
    const peers = world.nodes.filter((peer) => peer !== node && peer.process?.isRunning === true);
    const process = world.start(node);
    const seedNode = peers[randomIntBelow(this.#random, Math.max(1, peers.length))];
    if (seedNode !== undefined) process.join([seedNode], true);
  }

  #handleEvent(process: SimProcess, event: SerfEvent): void {
    if (event.kind !== "member-failed") return;
    for (const { name } of event.members) {
      if (name === this.#killed?.name) {
        if (!this.#detectedAt.has(process.name))
          this.#detectedAt.set(process.name, this.#world.now);
        continue;
      }
      const node = this.#world.nodes.find((candidate) => candidate.name === name);
      if (node?.process?.up !== true) continue;
      if (this.#world.now - node.process.startedAt < propagationTime) {
        this.#staleFailures += 1;
        continue;
      }
      this.#falsePositives += 1;
      if (!this.#affected.has(name)) this.#healthyFalsePositives += 1;
    }
  }

  #pick(count: number): SimNode[] {
    const remaining = [...this.#world.nodes];
    return Array.from({ length: count }, () => {
      const [node] = remaining.splice(randomIntBelow(this.#random, remaining.length), 1);
      return node as SimNode;
    });
  }

  #sumCounters(): { packets: number; dials: number; shortened: number } {
    const sums = { packets: 0, dials: 0, shortened: 0 };
    for (const { serf } of this.#world.processes()) {
      sums.packets += serf.swimCounters.packetsSent;
      sums.dials += serf.swimCounters.streamsDialled;
      sums.shortened += serf.swimCounters.suspicionsShortened;
    }
    return sums;
  }
}
