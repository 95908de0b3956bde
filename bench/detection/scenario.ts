import { randomIntBelow, SeededRandom } from "../../src/base/random.ts";
import { type Instant, type Millis, seconds } from "../../src/base/units.ts";
import type { SerfEvent } from "../../src/serf/events.ts";
import {
  ClusterSimulator,
  type SimNode,
  type SimNodeConfig,
} from "../../src/sim/engine/cluster-simulator.ts";
import { defaultNetworkConditions, type NetworkFault } from "../../src/sim/engine/network.ts";
import type { SimProcess } from "../../src/sim/engine/sim-process.ts";
import { noGossipExtensions } from "../../src/swim/config.ts";

/**
 * A temporary fault of one member, whose process keeps running.
 *
 * - `pause`: the process is suspended.
 * - `outage`: all packets to and from its host are dropped.
 * - `reject`: its firewall refuses connections and discards inbound datagrams.
 * - `proxy`: a proxy in front of it closes all connections and then drops all traffic.
 * - `mesh`: like `proxy`, but for all members at once.
 */
export type Interruption = "pause" | "outage" | "reject" | "proxy" | "mesh";

/** A fault scenario for measuring detection latency and false positives. */
type FaultScenario =
  /** `count` processes are killed at once. A container's address disappears with its process. */
  | { readonly kind: "kill"; readonly count: number; readonly inContainer: boolean }
  | { readonly kind: "interruption"; readonly cause: Interruption; readonly time: Millis }
  /** One process is killed and restarted at the same address after `after`. */
  | { readonly kind: "restart"; readonly after: Millis }
  /** Every process is killed and restarted once, at random and possibly overlapping times. */
  | { readonly kind: "restart storm"; readonly after: Millis }
  /** A third of the processes are suspended for `time`, three times. */
  | { readonly kind: "pause"; readonly time: Millis }
  /** Like `pause`, but timers keep firing. This is the anomaly from the Lifeguard paper. */
  | { readonly kind: "block"; readonly time: Millis }
  /** No faults other than the configured network conditions. */
  | { readonly kind: "calm" };

export interface DetectionOptions {
  readonly seed: number;
  readonly members: number;
  readonly scenario: FaultScenario;
  /** Whether gossipd's extensions are enabled. If not, the members behave like Serf agents. */
  readonly extensions: boolean;
  /** Whether to count every SWIM verdict. By default, only the events that reach handlers count. */
  readonly uncoalesced?: boolean;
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
   * Time from the kill until the first and the last survivor reported a victim. Undefined if that never
   * happened.
   */
  readonly first: Millis | undefined;
  readonly last: Millis | undefined;
  /**
   * Number of `member-failed` events for a process that had been up for longer than
   * `propagationTime`.
   */
  readonly falsePositives: number;
  /** Number of `member-failed` events for a process that had only just restarted. */
  readonly staleFailures: number;
}

/** Time for the cluster to converge and for its broadcast queues to drain. */
const warmUpTime: Millis = seconds(40);

/** Time allowed for a dead message to propagate. */
const propagationTime: Millis = seconds(1);

/** Faults start at a random time within this window after {@link warmUpTime}. */
const faultWindow: Millis = seconds(3);

/** Like {@link faultWindow}, for interruptions. It includes a renewal of the held connections. */
const interruptionWindow: Millis = seconds(20);

const withoutExtensions: SimNodeConfig = {
  refusals: false,
  immediateEvents: false,
  verifyAddressChanges: false,
  gossipExtensions: noGossipExtensions,
};

/** Simulates one scenario. The result is deterministic for given options. */
export function measureDetection(options: DetectionOptions): DetectionResult {
  return new DetectionRun(options).run();
}

class DetectionRun {
  readonly #options: DetectionOptions;
  readonly #world: ClusterSimulator;
  readonly #random: SeededRandom;
  /** The time of each survivor's report of each victim. */
  readonly #detectedAt = new Map<string, Instant>();
  readonly #victims = new Set<string>();
  #killedAt: Instant = 0;
  #falsePositives = 0;
  #staleFailures = 0;

  constructor(options: DetectionOptions) {
    const { extensions, seed, uncoalesced = false } = options;
    this.#options = options;
    this.#random = new SeededRandom(seed, 0xf010);
    const config = {
      compression: false,
      ...(extensions ? { isolation: true } : withoutExtensions),
      ...(uncoalesced && { coalescePeriod: 0 }),
    };
    this.#world = new ClusterSimulator({ seed, config, conditions: defaultNetworkConditions });
  }

  run(): DetectionResult {
    const world = this.#world;
    const { loss = 0, members, refusing = 0, duration = seconds(60) } = this.#options;
    for (let index = 0; index < members; index += 1) world.add(`n${index}`);
    this.#injectFaults();
    for (const node of world.nodes) this.#start(node);
    world.run(warmUpTime);
    world.observer = { onEvent: (process, event) => this.#handleEvent(process, event) };
    world.network.conditions = { ...world.network.conditions, loss };
    if (refusing > 0) {
      const refusers = this.#pick(Math.ceil(members * refusing)).map(({ index }) => index);
      world.network.injectFault(world.now, { kind: "refusal", nodes: refusers });
    }
    world.run(duration);
    const delays = [...this.#detectedAt.values()].map((time) => time - this.#killedAt);
    const isDetectedByAll = delays.length >= this.#victims.size * (members - this.#victims.size);
    return {
      first: delays[0],
      last: isDetectedByAll ? delays.at(-1) : undefined,
      falsePositives: this.#falsePositives,
      staleFailures: this.#staleFailures,
    };
  }

  /** Schedules the scenario's faults for after the warm-up. */
  #injectFaults(): void {
    const world = this.#world;
    const { members, scenario } = this.#options;
    const third = Math.ceil(members / 3);
    const randomStart = (): Instant => warmUpTime + this.#random.next() * faultWindow;
    switch (scenario.kind) {
      case "kill":
        world.at(randomStart(), () => this.#kill(scenario.count, scenario.inContainer));
        return;
      case "interruption":
        this.#interrupt(scenario.cause, scenario.time);
        return;
      case "restart":
        for (const node of this.#pick(1)) this.#restart(node, randomStart(), scenario.after);
        return;
      case "restart storm":
        for (const node of world.nodes)
          this.#restart(node, warmUpTime + 5 * this.#random.next() * faultWindow, scenario.after);
        return;
      case "pause":
      case "block": {
        const { kind, time } = scenario;
        for (const node of this.#pick(third)) {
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
      case "calm":
    }
  }

  #kill(count: number, inContainer: boolean): void {
    this.#killedAt = this.#world.now;
    for (const node of this.#pick(count)) {
      this.#victims.add(node.name);
      this.#world.crash(node);
      node.hostUp = !inContainer;
    }
  }

  #interrupt(cause: Interruption, time: Millis): void {
    const world = this.#world;
    const { network } = world;
    const start = warmUpTime + this.#random.next() * interruptionWindow;
    const isProxied = cause === "proxy" || cause === "mesh";
    for (const node of cause === "mesh" ? world.nodes : this.#pick(1)) {
      if (isProxied) network.proxiedNodes.add(node.index);
      const faults = createNetworkFaults(cause, node, world.nodes);
      world.at(start, () => {
        if (cause === "pause") world.pause(node);
        if (isProxied) world.disconnect(node);
        for (const fault of faults) network.injectFault(world.now, fault);
      });
      world.at(start + time, () => {
        for (const fault of faults) network.clearFault(fault);
        world.resume(node);
      });
    }
  }

  #restart(node: SimNode, at: Instant, downtime: Millis): void {
    this.#world.at(at, () => this.#world.crash(node));
    this.#world.at(at + downtime, () => this.#start(node));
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
      if (this.#victims.has(name)) {
        const key = `${process.name} ${name}`;
        if (!this.#detectedAt.has(key)) this.#detectedAt.set(key, this.#world.now);
        continue;
      }
      const node = this.#world.nodes.find((candidate) => candidate.name === name);
      if (node?.process?.up !== true) continue;
      if (this.#world.now - node.process.startedAt < propagationTime) {
        this.#staleFailures += 1;
        continue;
      }
      this.#falsePositives += 1;
    }
  }

  #pick(count: number): SimNode[] {
    const remaining = [...this.#world.nodes];
    return Array.from({ length: count }, () => {
      const [node] = remaining.splice(randomIntBelow(this.#random, remaining.length), 1);
      return node as SimNode;
    });
  }
}

function createNetworkFaults(
  cause: Interruption,
  victim: SimNode,
  nodes: readonly SimNode[],
): NetworkFault[] {
  if (cause === "pause") return [];
  const from = nodes.filter((node) => node !== victim).map(({ index }) => index);
  const to = [victim.index];
  if (cause !== "reject") return [{ kind: "partition", period: 0, from, to, both: true }];
  return [
    { kind: "refusal", nodes: to },
    { kind: "filter", protocol: "udp", from, to, both: false },
  ];
}
