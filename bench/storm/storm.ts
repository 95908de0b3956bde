import { assert } from "../../src/base/errors.ts";
import { SeededRandom } from "../../src/base/random.ts";
import { type Instant, type Millis, minutes, seconds } from "../../src/base/units.ts";
import {
  ClusterSimulator,
  type SimNodeConfig,
  type SimulationObserver,
} from "../../src/sim/engine/cluster-simulator.ts";
import { defaultNetworkConditions } from "../../src/sim/engine/network.ts";
import { noGossipExtensions } from "../../src/swim/config.ts";

/** Config for a node that disseminates updates like memberlist, and therefore like Serf. */
export const memberlistConfig: SimNodeConfig = { gossipExtensions: noGossipExtensions };

/** Options for a join storm, in which all members start cold and join the first one. */
export interface StormOptions {
  readonly members: number;
  readonly seed: number;
  /** Members start at random times within this window. The default, 0, starts them all at once. */
  readonly spread?: Millis;
  /** Fraction of packets that are dropped. */
  readonly loss?: number;
  /** Config for all members. */
  readonly config?: SimNodeConfig;
  /**
   * Config overrides for every second member, starting with the first, to simulate a mixed cluster.
   */
  readonly alternateConfig?: SimNodeConfig;
}

/** The result of a join storm. Times are relative to the start of the last member. */
export interface StormReport {
  /** Time until every member saw every other, or Infinity if the run timed out. */
  readonly convergedAfter: Millis;
  /** For each member, the time until it saw all others, in ascending order. */
  readonly completeAfter: readonly Millis[];
  /** The members that each observer had not yet seen at {@link gossipDeadline}. */
  readonly missed: readonly { readonly observer: string; readonly member: string }[];
  /** Number of times that a member was declared failed. */
  readonly falseFailures: number;
  /** Mean traffic per member up to {@link trafficWindow} after the last start. */
  readonly packets: number;
  readonly packetBytes: number;
  readonly streamBytes: number;
}

/** Gossip has finished by this time. A member that it missed must wait for a push/pull. */
const gossipDeadline: Millis = seconds(4);

/** By this time, the only remaining traffic from the storm is periodic push/pull. */
const trafficWindow: Millis = seconds(20);

/** Long enough for Serf's second push/pull in a cluster of 100. */
const convergenceTimeout: Millis = minutes(5);

/**
 * Simulates one join storm. Compression is off, because packet budgets count uncompressed bytes.
 */
export function runStorm(options: StormOptions): StormReport {
  const storm = new Storm(options);
  storm.runUntil(gossipDeadline);
  const missed = storm.missed();
  storm.runUntil(trafficWindow);
  const traffic = storm.traffic();
  storm.runUntilComplete(convergenceTimeout);
  const { completeAfter, falseFailures } = storm;
  const convergedAfter = Math.max(...completeAfter);
  return { convergedAfter, completeAfter, missed, falseFailures, ...traffic };
}

class Storm {
  falseFailures = 0;
  readonly #members: number;
  readonly #world: ClusterSimulator;
  readonly #completeAt = new Map<number, Instant>();
  readonly #lastStartAt: Instant;

  constructor({ config, loss = 0, members, alternateConfig, seed, spread = 0 }: StormOptions) {
    this.#members = members;
    this.#world = new ClusterSimulator({
      seed,
      conditions: { ...defaultNetworkConditions, loss },
      config: { compression: false, coalescePeriod: 0, ...config },
    });
    this.#world.observer = this.#createObserver();
    const random = new SeededRandom(seed, 0x5707);
    const nodes = Array.from({ length: members }, (_, index) => this.#world.add(`n${index}`));
    const [first] = nodes;
    assert(first !== undefined, "a storm needs at least one member");
    const starts = nodes.map((node) => (node === first ? 0 : spread * random.next()));
    this.#lastStartAt = Math.max(...starts);
    for (const node of nodes) {
      this.#world.at(starts[node.index] ?? 0, () => {
        const mixed =
          node.index % 2 === 0 && alternateConfig !== undefined ? { config: alternateConfig } : {};
        const process = this.#world.start(node, mixed);
        if (node !== first) process.join([first]);
      });
    }
  }

  /** Time until each member saw all others, in ascending order. */
  get completeAfter(): Millis[] {
    return Array.from(this.#world.nodes, ({ index }) => {
      const at = this.#completeAt.get(index);
      return at === undefined ? Number.POSITIVE_INFINITY : at - this.#lastStartAt;
    }).sort((a, b) => a - b);
  }

  runUntil(time: Millis): void {
    this.#world.runUntil(this.#lastStartAt + time);
  }

  runUntilComplete(limit: Millis): void {
    const end = this.#lastStartAt + limit;
    while (this.#completeAt.size < this.#members && this.#world.now < end) {
      this.#world.run(seconds(1));
    }
  }

  missed(): { observer: string; member: string }[] {
    const missed: { observer: string; member: string }[] = [];
    for (const { name: observer, node, serf } of this.#world.processes()) {
      if (this.#completeAt.has(node)) continue;
      const seen = new Set(serf.members().map(({ name }) => name));
      for (const { name: member } of this.#world.nodes)
        if (!seen.has(member)) missed.push({ observer, member });
    }
    return missed;
  }

  traffic(): Pick<StormReport, "packets" | "packetBytes" | "streamBytes"> {
    const sums = { packets: 0, packetBytes: 0, streamBytes: 0 };
    for (const { serf } of this.#world.processes()) {
      const { packetBytesSent, packetsSent, streamBytesSent } = serf.swimCounters;
      sums.packets += packetsSent / this.#members;
      sums.packetBytes += packetBytesSent / this.#members;
      sums.streamBytes += streamBytesSent / this.#members;
    }
    return sums;
  }

  #createObserver(): SimulationObserver {
    return {
      onStep: ({ node, serf }) => {
        if (this.#completeAt.has(node)) return;
        const { failed, left, members } = serf.stats();
        if (members - failed - left === this.#members) this.#completeAt.set(node, this.#world.now);
      },
      onEvent: (_process, event) => {
        if (event.kind === "member-failed") this.falseFailures += event.members.length;
      },
    };
  }
}
