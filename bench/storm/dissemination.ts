import { assert } from "../../src/base/errors.ts";
import { randomIntBelow, SeededRandom } from "../../src/base/random.ts";
import { type Instant, type Millis, seconds } from "../../src/base/units.ts";
import type { SerfEvent } from "../../src/serf/events.ts";
import {
  ClusterSimulator,
  type SimNode,
  type SimNodeConfig,
} from "../../src/sim/engine/cluster-simulator.ts";
import { defaultNetworkConditions } from "../../src/sim/engine/network.ts";
import { timingProfiles } from "../../src/swim/config.ts";

/** The update to broadcast: a user event, a tag change or a leave. */
export type BroadcastKind = "event" | "tags" | "leave";

/** Options for sending a series of broadcasts, one at a time, in an idle cluster. */
export interface DisseminationOptions {
  readonly kind: BroadcastKind;
  readonly members: number;
  readonly broadcasts: number;
  readonly seed: number;
  /** Fraction of packets that are dropped. */
  readonly loss?: number;
  readonly config?: SimNodeConfig;
  /** Config overrides for every second member. */
  readonly alternateConfig?: SimNodeConfig;
}

export interface DisseminationReport {
  /** Number of broadcasts that missed at least one member. Periodic push/pull is disabled. */
  readonly missed: number;
  /** For each broadcast, the time until its last delivery, in ascending order. */
  readonly times: readonly Millis[];
  /** Mean packets per member and broadcast, excluding two per second for probes. */
  readonly packets: number;
}

/** Time by which all retransmits of a broadcast have been sent. */
const disseminationTimeout: Millis = seconds(3);

export function measureDissemination(options: DisseminationOptions): DisseminationReport {
  const cluster = new DisseminationRun(options);
  cluster.converge();
  for (let number = 0; number < options.broadcasts; number += 1) cluster.broadcast(number);
  return cluster.report();
}

class DisseminationRun {
  readonly #options: DisseminationOptions;
  readonly #world: ClusterSimulator;
  readonly #random: SeededRandom;
  readonly #times: Millis[] = [];
  #missed = 0;
  #packets = 0;
  #matches: (event: SerfEvent) => boolean = () => false;
  readonly #receivers = new Set<string>();
  #lastAt: Instant = 0;

  constructor(options: DisseminationOptions) {
    const { config, loss = 0, members, seed } = options;
    this.#options = options;
    this.#random = new SeededRandom(seed, 0x5708);
    this.#world = new ClusterSimulator({
      seed,
      conditions: { ...defaultNetworkConditions, loss },
      config: {
        compression: false,
        coalescePeriod: 0,
        userCoalescePeriod: 0,
        timing: { ...timingProfiles.lan, pushPullInterval: 1e9 },
        ...config,
      },
    });
    for (let index = 0; index < members; index += 1) this.#world.add(`n${index}`);
    this.#world.observer = { onEvent: ({ name }, event) => this.#handleEvent(name, event) };
  }

  /** Starts the cluster and runs until it has converged and its broadcast queues are empty. */
  converge(): void {
    for (const node of this.#world.nodes) {
      this.#start(node);
      this.#world.run(100);
    }
    this.#world.run(seconds(5));
    for (const node of this.#world.nodes) this.#join(node);
    this.#world.run(seconds(10));
  }

  broadcast(number: number): void {
    const { members } = this.#options;
    const node = this.#world.node(randomIntBelow(this.#random, members));
    const at = this.#world.now;
    const sentBefore = this.#world.total("packetsSent");
    this.#receivers.clear();
    this.#startBroadcast(node, `r${number}`);
    this.#world.run(disseminationTimeout);
    this.#packets +=
      (this.#world.total("packetsSent") - sentBefore) / members -
      (2 * disseminationTimeout) / seconds(1);
    this.#receivers.add(node.name);
    if (this.#receivers.size < members) this.#missed += 1;
    this.#times.push(this.#lastAt - at);
    if (this.#options.kind === "leave") this.#restart(node);
    // Randomise the phase of the next broadcast relative to the gossip interval.
    this.#world.run(200 * this.#random.next());
  }

  report(): DisseminationReport {
    const { broadcasts } = this.#options;
    const times = this.#times.sort((a, b) => a - b);
    return { missed: this.#missed, times, packets: this.#packets / broadcasts };
  }

  #startBroadcast(node: SimNode, id: string): void {
    const { process } = node;
    assert(process !== undefined, "every member has been started");
    const { serf } = process;
    switch (this.#options.kind) {
      case "event":
        this.#matches = (event) => event.kind === "user" && event.name === id;
        process.dispatch((now) => serf.userEvent(now, id, new Uint8Array(), false));
        return;
      case "tags":
        this.#matches = (event) =>
          event.kind === "member-update" && event.members.some(({ tags }) => tags.get("r") === id);
        process.dispatch((now) => serf.setTags(now, new Map([["r", id]]), () => {}));
        return;
      case "leave":
        this.#matches = (event) =>
          event.kind === "member-leave" && event.members.some(({ name }) => name === node.name);
        process.dispatch((now) => serf.leave(now, () => {}));
    }
  }

  #handleEvent(name: string, event: SerfEvent): void {
    if (!this.#matches(event)) return;
    this.#receivers.add(name);
    this.#lastAt = this.#world.now;
  }

  #restart(node: SimNode): void {
    this.#matches = () => false;
    this.#world.crash(node);
    this.#start(node);
    this.#world.run(seconds(3));
  }

  #start(node: SimNode): void {
    const { alternateConfig = {} } = this.#options;
    this.#world.start(node, node.index % 2 === 0 ? { config: alternateConfig } : {});
    this.#join(node);
  }

  #join({ index, process }: SimNode): void {
    if (this.#world.node(1).process === undefined) return;
    process?.join([this.#world.node(index === 0 ? 1 : 0)]);
  }
}
