import type { Address } from "../../base/cluster/address.ts";
import { assert } from "../../base/errors.ts";
import { SeededRandom } from "../../base/random.ts";
import { DeadlineQueue } from "../../base/time/deadline-queue.ts";
import type { Bytes, Instant, Millis } from "../../base/units.ts";
import { type SerfConfig, serfDefaults } from "../../serf/config.ts";
import type { SerfEvent, SerfOutput } from "../../serf/events.ts";
import type { Serf } from "../../serf/serf.ts";
import { timingProfiles } from "../../swim/config.ts";
import { defaultNetworkConditions, type NetworkConditions, SimulatedNetwork } from "./network.ts";
import { SharedSerfState } from "./shared-member-list.ts";
import { addressToInt, type SimNode, SimNodeTable } from "./sim-node-table.ts";
import { SimProcess, type SimProcessOptions } from "./sim-process.ts";
import { SimulatedTcp } from "./tcp.ts";
import type { DiskStateAfterCrash } from "./virtual-disk.ts";

export type { SimNode };

/** Serf configuration for simulated nodes. Individual nodes can override it at start. */
export type SimNodeConfig = Partial<
  Omit<SerfConfig, "name" | "advertise" | "bindPort" | "snapshot" | "stores">
>;

interface SimulatorOptions {
  readonly seed: number;
  readonly conditions?: NetworkConditions;
  readonly config?: SimNodeConfig;
  readonly history?: TraceRecorder;
}

/** Records everything that happens in a run, so that two runs can be compared. */
export interface TraceRecorder {
  /** Records an emitted event or an action on the cluster. */
  line(at: Instant, text: string): void;
  number(value: number): void;
  bytes(bytes: Bytes): void;
}

export interface NodeStartOptions extends SimProcessOptions {
  /** Whether to start at an address that the node has never used. */
  readonly elsewhere?: boolean;
  /** Whether to use the snapshot on the node's disk, which is replayed first. */
  readonly snapshot?: boolean;
  /** Whether to rejoin the members in the snapshot even after a leave. */
  readonly rejoins?: boolean;
  readonly config?: SimNodeConfig;
}

/** Receives simulation events at the virtual time at which they occur. */
export interface SimulationObserver {
  /** Called after a process has handled an input and its outputs have been executed. */
  onStep?(process: SimProcess): void;
  onSend?(process: SimProcess, payload: Bytes): void;
  onEvent?(process: SimProcess, event: SerfEvent): void;
  onStart?(process: SimProcess): void;
  onStop?(process: SimProcess, reason: string): void;
}

/**
 * An item in the event queue. Timers and datagrams occur millions of times, so they are stored as
 * plain values instead of closures.
 */
type ScheduledItem =
  | SimProcess
  | (() => void)
  | { readonly from: Address; readonly to: Address; readonly payload: Bytes };

/**
 * A deterministic cluster simulator that drives many {@link Serf} instances in virtual time. It
 * makes the same calls as the agent, but without sockets. A run depends only on the seed and the
 * actions applied to it.
 */
export class ClusterSimulator {
  /** The current virtual time. */
  now: Instant = 0;
  readonly network: SimulatedNetwork;
  readonly #history: TraceRecorder | undefined;
  readonly #hosts = new SimNodeTable();
  readonly nodes: readonly SimNode[] = this.#hosts.nodes;
  observer: SimulationObserver | undefined;
  readonly #options: SimulatorOptions;
  readonly #events = new DeadlineQueue<ScheduledItem>();
  readonly #tcp: SimulatedTcp;
  readonly #random: SeededRandom;

  constructor(options: SimulatorOptions) {
    const { conditions = defaultNetworkConditions, seed } = options;
    this.#options = options;
    this.#history = options.history;
    this.#random = new SeededRandom(seed, 0xf001);
    this.network = new SimulatedNetwork(new SeededRandom(seed, 0xf002), conditions);
    this.#tcp = new SimulatedTcp(this, this.#hosts, this.#random);
  }

  /** Adds a node without starting it. If `address` is in use, the new node takes it over. */
  add(name: string, address?: Address): SimNode {
    return this.#hosts.add(name, address);
  }

  /** Changes a host's address without notifying its running process. */
  move(node: SimNode, address: Address): void {
    this.#hosts.move(node, address);
    if (node.process !== undefined) node.process.address = address;
  }

  node(index: number): SimNode {
    const node = this.nodes[index];
    assert(node !== undefined, "the node exists");
    return node;
  }

  /** Starts a new process for `node`. It does not join any cluster. */
  start(node: SimNode, options: NodeStartOptions = {}, shared?: SharedSerfState): SimProcess {
    assert(node.process?.up !== true, "a node must not run more than one process at a time");
    if (options.elsewhere === true) this.#hosts.move(node);
    node.startCount += 1;
    node.hostUp = true;
    const config = {
      ...serfDefaults,
      name: node.name,
      tags: new Map(),
      advertise: node.address,
      bindPort: node.address.port,
      timing: timingProfiles.lan,
      keyring: undefined,
      ...this.#options.config,
      ...options.config,
      snapshot: options.snapshot === true ? node.disk.recover(options.rejoins) : undefined,
      ...(shared && { stores: shared.createStores() }),
    };
    const random = new SeededRandom(this.#options.seed, node.index + 1 + (node.startCount << 16));
    const process = new SimProcess(this, node.index, config, random, options);
    node.process = process;
    this.#history?.line(this.now, `${node.name} starts`);
    this.observer?.onStart?.(process);
    process.dispatch((now) => process.serf.start(now));
    return process;
  }

  /**
   * Adds and starts nodes as a cluster that converged long ago: they emit no join events, have
   * nothing to gossip, and share their member list ({@link SharedSerfState}). A node that is
   * restarted later starts alone, as usual.
   */
  populate(names: readonly string[]): readonly SimProcess[] {
    const nodes = names.map((name) => this.add(name));
    const config = { ...serfDefaults, tags: new Map(), ...this.#options.config };
    const shared = new SharedSerfState(nodes, config, this.now);
    return nodes.map((node) => this.start(node, {}, shared));
  }

  /** Kills the node's process. With `hostDown`, its peers do not see their connections close. */
  crash(node: SimNode, disk: DiskStateAfterCrash = "kept", hostDown = false): void {
    const { process } = node;
    if (process?.up !== true) return;
    this.#history?.line(this.now, `${node.name} ends`);
    process.up = false;
    node.hostUp = !hostDown;
    this.#tcp.abortAll(process, hostDown);
    node.disk.end(disk, this.#random);
  }

  /** Closes the connections of a node whose process keeps running. */
  disconnect(node: SimNode): void {
    if (node.process?.up === true) this.#tcp.disconnectAll(node.process);
  }

  pause(node: SimNode): void {
    if (node.process?.up !== true) return;
    this.#history?.line(this.now, `${node.name} stands still`);
    node.process.paused = true;
  }

  /**
   * Resumes a paused process. As in the agent's driver, pending input is handled before any timer.
   */
  resume(node: SimNode): void {
    const { process } = node;
    if (process?.up !== true || !process.paused) return;
    this.#history?.line(this.now, `${node.name} goes on`);
    process.paused = false;
    process.catchUp();
    process.wake();
  }

  /**
   * Injects the anomaly from section V of the Lifeguard paper: the process neither sends nor
   * handles messages, but its timers run. Inbound and outbound messages are queued.
   *
   * With `hangs`, a task that tries to send is suspended until the process is unblocked, like the
   * memberlist threads in the paper. The prober then queues a single ping instead of one per
   * second.
   */
  block(node: SimNode, hangs = false): void {
    if (node.process?.up !== true) return;
    this.#history?.line(this.now, `${node.name} is blocked`);
    node.process.blocked = true;
    node.process.hangs = hangs;
  }

  unblock(node: SimNode): void {
    const { process } = node;
    if (process?.up !== true || !process.blocked) return;
    this.#history?.line(this.now, `${node.name} is blocked no more`);
    process.blocked = false;
    process.catchUp();
  }

  at(when: Instant, item: ScheduledItem): void {
    this.#events.add(when, item);
  }

  run(duration: Millis): void {
    this.runUntil(this.now + duration);
  }

  runUntil(end: Instant): void {
    for (let at = this.#events.nextAt; at <= end; at = this.#events.nextAt) {
      this.now = at;
      const item = this.#events.pop();
      if (typeof item === "function") item();
      else if (item instanceof SimProcess) item.handleTimer();
      else if (item !== undefined)
        this.#hosts.listenerAt(item.to)?.receive(item.from, item.payload);
    }
    this.now = end;
  }

  /** Returns the processes that are up, including paused ones, in node order. */
  processes(): SimProcess[] {
    return this.nodes.flatMap(({ process }) => (process?.up === true ? process : []));
  }

  /** Returns the sum of a counter over the latest process of every node. */
  total(counter: "packetsSent" | "packetBytesSent" | "streamBytesSent" | "pushPulls"): number {
    return this.nodes.reduce(
      (sum, { process }) => sum + (process?.serf.swimCounters[counter] ?? 0),
      0,
    );
  }

  execute(process: SimProcess, output: SerfOutput): void {
    switch (output.kind) {
      case "packet":
        this.#send(process, output.to, output.payload);
        return;
      case "dial":
        this.#tcp.dial(process, output.stream, output.to);
        return;
      case "write":
        this.#history?.bytes(output.bytes);
        this.#tcp.write(process, output.stream, output.bytes);
        return;
      case "close":
        this.#tcp.close(process, output.stream);
        return;
      case "event":
        this.#history?.line(this.now, `${process.name} is told ${describeEvent(output.event)}`);
        this.observer?.onEvent?.(process, output.event);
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
        this.observer?.onStop?.(process, output.reason);
    }
  }

  #send(process: SimProcess, to: Address, payload: Bytes): void {
    this.#history?.number(this.now);
    this.#history?.number(addressToInt(to));
    this.#history?.bytes(payload);
    this.observer?.onSend?.(process, payload);
    const node = this.#hosts.nodeAt(to);
    if (node === undefined) return;
    const from = process.address;
    const arrivals = this.network.transmitDatagram(
      this.now,
      process.node,
      node.index,
      payload.length,
    );
    for (const at of arrivals) {
      const arrived = this.network.maybeCorrupt(process.node, node.index, payload);
      this.#events.add(at, { from, to, payload: arrived });
    }
  }
}

function describeEvent(event: SerfEvent): string {
  if ("members" in event) return [event.kind, ...event.members.map(({ name }) => name)].join(" ");
  return `${event.kind} ${event.name} at ${event.ltime}`;
}
