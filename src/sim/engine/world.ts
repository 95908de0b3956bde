import type { Address } from "../../base/address.js";
import { assert } from "../../base/errors.js";
import { EventQueue } from "../../base/event-queue.js";
import { SeededRandom } from "../../base/random.js";
import type { Bytes, Instant, Millis } from "../../base/units.js";
import { type SerfConfig, serfDefaults } from "../../serf/config.js";
import type { SerfEvent, SerfOutput } from "../../serf/events.js";
import type { Serf } from "../../serf/serf.js";
import { profiles } from "../../swim/config.js";
import type { DiskFate } from "./disk.js";
import { addressNumber, Hosts, type WorldNode } from "./hosts.js";
import { type Conditions, Network, quietConditions } from "./network.js";
import { Process, type ProcessOptions } from "./process.js";
import { SerfRoster } from "./roster.js";
import { SimulatedTcp } from "./streams.js";

export type { WorldNode };

/** What is the same for all nodes of a world, if a node is not started with something else. */
export type NodeConfig = Partial<
  Omit<SerfConfig, "name" | "advertise" | "bindPort" | "snapshot" | "stores">
>;

interface WorldOptions {
  readonly seed: number;
  readonly conditions?: Conditions;
  readonly config?: NodeConfig;
  readonly history?: WorldHistory;
}

/** Takes down all that happens, so that two runs can be compared. */
export interface WorldHistory {
  /** Something that users are told, or that is done to the group. */
  line(at: Instant, text: string): void;
  number(value: number): void;
  bytes(bytes: Bytes): void;
}

export interface StartOptions extends ProcessOptions {
  /** True: at an address where this node never was. */
  readonly elsewhere?: boolean;
  /** True: with a snapshot on the node's disk, which is read first. */
  readonly snapshot?: boolean;
  /** True: what the disk remembers of others counts also after a leave. */
  readonly rejoins?: boolean;
  readonly config?: NodeConfig;
}

/** Hears of what happens, at the virtual time at which it does. */
export interface Observer {
  /** A process was given an input, and all that it wanted was done. */
  touched?(process: Process): void;
  sent?(process: Process, payload: Bytes): void;
  told?(process: Process, event: SerfEvent): void;
  started?(process: Process): void;
  stopped?(process: Process, reason: string): void;
}

/** What is under way. Those that come a million times are plain objects, the others functions. */
type Scheduled =
  | Process
  | (() => void)
  | { readonly from: Address; readonly to: Address; readonly payload: Bytes };

/**
 * Many members in virtual time: the other driver of {@link Serf}. Same calls as the agent's, no
 * sockets. What happens is determined by the seed and by what is done to the world.
 */
export class World {
  /** Virtual time. */
  now: Instant = 0;
  readonly network: Network;
  readonly #history: WorldHistory | undefined;
  readonly #hosts = new Hosts();
  readonly nodes: readonly WorldNode[] = this.#hosts.nodes;
  observer: Observer | undefined;
  readonly #options: WorldOptions;
  readonly #events = new EventQueue<Scheduled>();
  readonly #streams: SimulatedTcp;
  readonly #random: SeededRandom;

  constructor(options: WorldOptions) {
    const { conditions = quietConditions, seed } = options;
    this.#options = options;
    this.#history = options.history;
    this.#random = new SeededRandom(seed, 0xf001);
    this.network = new Network(new SeededRandom(seed, 0xf002), conditions);
    this.#streams = new SimulatedTcp(this, this.#hosts, this.#random);
  }

  /** A node that was not started yet; at `address` it takes the place of an earlier one. */
  add(name: string, address?: Address): WorldNode {
    return this.#hosts.add(name, address);
  }

  /** The host gets another address while its process runs, which is not told so. */
  move(node: WorldNode, address: Address): void {
    this.#hosts.move(node, address);
    if (node.process !== undefined) node.process.address = address;
  }

  node(index: number): WorldNode {
    const node = this.nodes[index];
    assert(node !== undefined, "the node exists");
    return node;
  }

  /** Begins a life of `node`, which is alone then. */
  start(node: WorldNode, options: StartOptions = {}, roster?: SerfRoster): Process {
    assert(node.process?.up !== true, "a node has one process at a time");
    if (options.elsewhere === true) this.#hosts.move(node);
    node.lives += 1;
    node.hostUp = true;
    const config = {
      ...serfDefaults,
      name: node.name,
      tags: new Map(),
      advertise: node.address,
      bindPort: node.address.port,
      timing: profiles.lan,
      keyring: undefined,
      ...this.#options.config,
      ...options.config,
      snapshot: options.snapshot === true ? node.disk.recover(options.rejoins) : undefined,
      ...(roster && { stores: roster.stores() }),
    };
    const random = new SeededRandom(this.#options.seed, node.index + 1 + (node.lives << 16));
    const process = new Process(this, node.index, config, random, options);
    node.process = process;
    this.#history?.line(this.now, `${node.name} starts`);
    this.observer?.started?.(process);
    process.feed((now) => process.serf.start(now));
    return process;
  }

  /**
   * Adds nodes that know each other from the beginning, as after joins of long ago: they are told
   * nothing of each other, have nothing to gossip, and share what they believe ({@link SerfRoster}).
   * One that is started anew is alone, as anywhere.
   */
  populate(names: readonly string[]): readonly Process[] {
    const nodes = names.map((name) => this.add(name));
    const config = { ...serfDefaults, tags: new Map(), ...this.#options.config };
    const roster = new SerfRoster(nodes, config, this.now);
    return nodes.map((node) => this.start(node, {}, roster));
  }

  /** The process ends at once; with its host, no peer learns that its connections are gone. */
  crash(node: WorldNode, disk: DiskFate = "kept", hostEnds = false): void {
    const { process } = node;
    if (process?.up !== true) return;
    this.#history?.line(this.now, `${node.name} ends`);
    process.up = false;
    node.hostUp = !hostEnds;
    this.#streams.cut(process, hostEnds);
    node.disk.end(disk, this.#random);
  }

  pause(node: WorldNode): void {
    if (node.process?.up !== true) return;
    this.#history?.line(this.now, `${node.name} stands still`);
    node.process.paused = true;
  }

  /** As in the agent's driver, what waits to be read is read before any timer runs. */
  resume(node: WorldNode): void {
    const { process } = node;
    if (process?.up !== true || !process.paused) return;
    this.#history?.line(this.now, `${node.name} goes on`);
    process.paused = false;
    process.catchUp();
    process.wake();
  }

  /**
   * Lifeguard's anomaly (section V of the paper): the process neither sends nor handles messages, but its
   * timers run. What comes waits in its sockets, and what it wants to send waits as well.
   *
   * With `hangs`, what wants to send gets stuck there and does nothing more until then, as each of
   * memberlist's threads does that the paper stopped: there is one ping under way then, not one a second.
   */
  block(node: WorldNode, hangs = false): void {
    if (node.process?.up !== true) return;
    this.#history?.line(this.now, `${node.name} is blocked`);
    node.process.blocked = true;
    node.process.hangs = hangs;
  }

  unblock(node: WorldNode): void {
    const { process } = node;
    if (process?.up !== true || !process.blocked) return;
    this.#history?.line(this.now, `${node.name} is blocked no more`);
    process.blocked = false;
    process.catchUp();
  }

  at(when: Instant, item: Scheduled): void {
    this.#events.add(when, item);
  }

  run(duration: Millis): void {
    this.runUntil(this.now + duration);
  }

  runUntil(end: Instant): void {
    for (let at = this.#events.nextAt; at <= end; at = this.#events.nextAt) {
      this.now = at;
      const item = this.#events.take();
      if (typeof item === "function") item();
      else if (item instanceof Process) item.handleTimer();
      else if (item !== undefined)
        this.#hosts.listenerAt(item.to)?.receive(item.from, item.payload);
    }
    this.now = end;
  }

  /** The processes that are up, paused ones included, by node. */
  processes(): Process[] {
    return this.nodes.flatMap(({ process }) => (process?.up === true ? process : []));
  }

  /** What the latest lives of all nodes have counted together. */
  total(counter: "packetsSent" | "packetBytesSent" | "streamBytesSent" | "pushPulls"): number {
    return this.nodes.reduce(
      (sum, { process }) => sum + (process?.serf.swimCounters[counter] ?? 0),
      0,
    );
  }

  carryOut(process: Process, output: SerfOutput): void {
    switch (output.kind) {
      case "packet":
        this.#send(process, output.to, output.payload);
        return;
      case "dial":
        this.#streams.dial(process, output.stream, output.to);
        return;
      case "write":
        this.#history?.bytes(output.bytes);
        this.#streams.write(process, output.stream, output.bytes);
        return;
      case "close":
        this.#streams.close(process, output.stream);
        return;
      case "event":
        this.#history?.line(this.now, `${process.name} is told ${describeEvent(output.event)}`);
        this.observer?.told?.(process, output.event);
        return;
      case "record": {
        const { disk } = this.node(process.node);
        const flushAt = disk.append(this.now, output.record);
        if (flushAt === undefined) return;
        this.at(flushAt, () => {
          if (process.up) disk.flush(this.now);
        });
        return;
      }
      case "stop":
        this.#history?.line(this.now, `${process.name} has to stop: ${output.reason}`);
        this.crash(this.node(process.node));
        this.observer?.stopped?.(process, output.reason);
    }
  }

  #send(process: Process, to: Address, payload: Bytes): void {
    this.#history?.number(this.now);
    this.#history?.number(addressNumber(to));
    this.#history?.bytes(payload);
    this.observer?.sent?.(process, payload);
    const node = this.#hosts.nodeAt(to);
    if (node === undefined) return;
    const from = process.address;
    const arrivals = this.network.datagram(this.now, process.node, node.index, payload.length);
    for (const at of arrivals) {
      const arrived = this.network.spoiled(process.node, node.index, payload);
      this.#events.add(at, { from, to, payload: arrived });
    }
  }
}

function describeEvent(event: SerfEvent): string {
  if ("members" in event) return [event.kind, ...event.members.map(({ name }) => name)].join(" ");
  return `${event.kind} ${event.name} at ${event.ltime}`;
}
