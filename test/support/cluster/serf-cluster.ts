import type { Address } from "../../../src/base/cluster/address.ts";
import { SeededRandom } from "../../../src/base/random.ts";
import type { Bytes, Instant, Millis } from "../../../src/base/units.ts";
import type { SerfHost } from "../../../src/serf/base-context.ts";
import type { SerfConfig } from "../../../src/serf/config.ts";
import type { MemberEvent, SerfEvent, SerfOutput } from "../../../src/serf/events.ts";
import type { SeedSource } from "../../../src/serf/extensions/seed-joiner.ts";
import { Serf } from "../../../src/serf/serf.ts";
import {
  formatCompactedSnapshot,
  formatSnapshotRecord,
  type SnapshotRecord,
  type SnapshotState,
} from "../../../src/serf/snapshot/snapshot.ts";
import { replaySnapshot } from "../../../src/serf/snapshot/snapshot-replay.ts";
import { ClusterSimulator, type SimNode } from "../../../src/sim/engine/cluster-simulator.ts";
import { defaultNetworkConditions, type NetworkFault } from "../../../src/sim/engine/network.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import type { NodeState } from "../../../src/wire/swim-messages.ts";
import { RecordedLog } from "../recorded-log.ts";

export interface ClusterOptions {
  readonly seed?: number;
  /** Fraction of datagrams that are dropped. */
  readonly loss?: number;
  /** Fraction of datagrams that are delivered twice. */
  readonly duplicates?: number;
  /** Maximum extra delay per packet. Jitter causes datagrams to be reordered. */
  readonly jitter?: Millis;
}

export type NodeOptions = Partial<SerfConfig> &
  Pick<SerfHost, "meter" | "onMembersChanged" | "observe" | "saveKeyring"> & {
    readonly host?: number;
  };

/** Returns whether packets from one node reach another. */
type LinkFilter = (from: ClusterNode, to: ClusterNode) => boolean;

export const emptySnapshot: SnapshotState = {
  joinedAfterEventClock: new Set(),
  alive: new Map(),
  clock: 0,
  eventClock: 0,
  queryClock: 0,
};

function hostAddress(host: number): Address {
  return { ip: Uint8Array.of(10, 0, 0, host), port: 7946 };
}

/** One simulated agent process and its recorded outputs. */
export class ClusterNode {
  readonly name: string;
  readonly log = new RecordedLog();
  readonly swimLog = new RecordedLog();
  /** Events that would have been dispatched to handlers. */
  readonly events: SerfEvent[] = [];
  /** Every event with its timestamp. Unlike `events`, tests do not consume this list. */
  readonly history: { readonly at: Instant; readonly event: SerfEvent }[] = [];
  /** Every datagram that the node sent, including those that the network dropped. */
  readonly sent: { readonly to: Address; readonly payload: Bytes }[] = [];
  /** Snapshot records emitted since the node started. */
  readonly records: SnapshotRecord[] = [];
  /** The reason for which the node stopped itself, if it did. */
  stopped: string | undefined;
  readonly host: SimNode;
  readonly #options: NodeOptions;

  constructor(host: SimNode, options: NodeOptions) {
    this.name = host.name;
    this.host = host;
    this.#options = options;
  }

  /** Creates the node's Serf instance with the test's config overrides, logs and listeners. */
  newSerf(config: SerfConfig, host: SerfHost): Serf {
    const logs = { serf: this.log, swim: this.swimLog };
    return new Serf({ ...config, ...this.#options }, { ...host, ...this.#options, logs });
  }

  recordOutput(at: Instant, output: SerfOutput): void {
    if (output.kind === "packet") this.sent.push(output);
    if (output.kind === "record") this.records.push(output.record);
    if (output.kind === "stop") this.stopped = output.reason;
    if (output.kind !== "event") return;
    this.events.push(output.event);
    this.history.push({ at, event: output.event });
  }

  get process(): SimProcess {
    return this.host.process as SimProcess;
  }

  get serf(): Serf {
    return this.process.serf;
  }

  get address(): Address {
    return this.host.address;
  }

  /** False after the node has crashed or stopped itself. */
  get up(): boolean {
    return this.process.up;
  }

  /** The member events so far, formatted like `member-join a b`. */
  get memberEvents(): string[] {
    return this.events
      .filter((event): event is MemberEvent => event.kind.startsWith("member-"))
      .map((event) => [event.kind, ...event.members.map((member) => member.name)].join(" "));
  }

  /** The names of the user events so far. */
  get userEvents(): string[] {
    return this.events.flatMap((event) => (event.kind === "user" ? [event.name] : []));
  }

  /** Returns this node's SWIM state for `name`, or undefined if the member is unknown. */
  swimState(name: string): NodeState | undefined {
    for (const member of this.serf.swimMembers()) if (member.name === name) return member.state;
    return undefined;
  }

  /** The snapshot state that a restart would recover. */
  get snapshot(): SnapshotState {
    const before = formatCompactedSnapshot(this.#options.snapshot ?? emptySnapshot);
    return replaySnapshot(before + this.records.map(formatSnapshotRecord).join(""), false);
  }

  /** The status of every member, by name. */
  get view(): Record<string, string> {
    return Object.fromEntries(this.serf.members().map(({ name, status }) => [name, status]));
  }
}

/** A `World` that records each node's outputs and can drop datagrams without affecting TCP. */
class RecordingWorld extends ClusterSimulator {
  /** Indexed by host index. */
  readonly recorded: ClusterNode[] = [];
  shouldDrop: () => boolean = () => false;

  override execute(process: SimProcess, output: SerfOutput): void {
    this.recorded[process.node]?.recordOutput(this.now, output);
    if (output.kind !== "packet" || !this.shouldDrop()) super.execute(process, output);
  }
}

/**
 * A small simulated cluster with a test-friendly API. Runs are deterministic for a given seed.
 * Packets take 1 ms. Compression is off unless a node enables it, because it would account for a
 * third of the run time.
 */
export class SerfCluster {
  /** Fraction of datagrams that are dropped. */
  loss: number;
  readonly #world: RecordingWorld;
  /** A packet is delivered only if every rule for its protocol allows it. */
  readonly #rules: Partial<Record<"link" | "udp" | "tcp" | "cut", LinkFilter>> = {};
  readonly #isolated = new Set<ClusterNode>();
  /** The network faults that implement `#rules` for the current set of nodes. */
  #faults: NetworkFault[] = [];

  constructor({ duplicates = 0, jitter = 0, loss = 0, seed = 1 }: ClusterOptions = {}) {
    const conditions = { ...defaultNetworkConditions, latency: 1, jitter, duplication: duplicates };
    const random = new SeededRandom(seed, 0xffff);
    this.loss = loss;
    this.#world = new RecordingWorld({ seed, conditions, config: { compression: false } });
    this.#world.shouldDrop = () => random.next() < this.loss;
  }

  get now(): Instant {
    return this.#world.now;
  }

  /** The nodes that are up. */
  get nodes(): readonly ClusterNode[] {
    return this.#world.recorded.filter(({ up }) => up);
  }

  /** Starts a node on the next unused address, or on the one selected by `options.host`. */
  add(name: string, options: NodeOptions = {}): ClusterNode {
    const { recorded } = this.#world;
    const host = this.#world.add(name, hostAddress(options.host ?? recorded.length + 1));
    const node = new ClusterNode(host, options);
    recorded.push(node);
    this.#applyRules();
    this.#world.start(host, { createSerf: (...args) => node.newSerf(...args) });
    return node;
  }

  /** Starts one node per name, joins them to the first and runs for 5 s so that they converge. */
  addJoined(names: readonly string[], options: NodeOptions = {}): ClusterNode[] {
    const nodes = names.map((name) => this.add(name, options));
    const [first, ...rest] = nodes;
    if (first !== undefined) for (const node of rest) this.join(node, first);
    this.run(5_000);
    return nodes;
  }

  /** Changes the address of the node's host. Call {@link Serf.move} to notify the node. */
  readdress(node: ClusterNode, host: number): void {
    this.#world.move(node.host, hostAddress(host));
  }

  join(node: ClusterNode, target: ClusterNode, replay = false): void {
    node.process.join([target], replay);
  }

  /** Gives the node seeds, as `-retry-join` does. */
  joinSeeds(
    node: ClusterNode,
    seeds: readonly ClusterNode[],
    onContact: () => void = () => {},
  ): void {
    const required = seeds.map(
      ({ address, name }): SeedSource => ({
        text: name,
        resolve: (now, done) => done(now, [address]),
      }),
    );
    const policy = { optional: [], replay: false, interval: 1_000, maxRetries: 0 };
    node.process.dispatch((now) =>
      node.serf.joinSeeds(now, { ...policy, required, log: node.log, onContact, onGiveUp() {} }),
    );
  }

  /** Schedules `run` at a future simulated time. */
  at(when: Instant, run: () => void): void {
    this.#world.at(when, run);
  }

  /** Crashes the node together with its host, so that peers get no response at all. */
  crash(node: ClusterNode): void {
    this.#world.crash(node.host, "kept", true);
  }

  /**
   * Kills only the process. Unlike with {@link crash}, the host stays up and refuses connections.
   */
  kill(node: ClusterNode): void {
    this.#world.crash(node.host);
  }

  /**
   * Suspends the node like SIGSTOP. Its sockets stay open and receive data until their buffers are
   * full.
   */
  pause(node: ClusterNode): void {
    this.#world.pause(node.host);
  }

  resume(node: ClusterNode): void {
    this.#world.resume(node.host);
  }

  /** Sets a filter for all packets. A TCP connection needs both directions to be allowed. */
  set link(allows: LinkFilter) {
    this.#applyRules({ link: allows });
  }

  /** Sets an additional filter for UDP datagrams. */
  set udp(allows: LinkFilter) {
    this.#applyRules({ udp: allows });
  }

  /** Sets an additional filter for TCP segments. */
  set tcp(allows: LinkFilter) {
    this.#applyRules({ tcp: allows });
  }

  /** Drops all traffic to and from a node while the node keeps running. */
  isolate(node: ClusterNode): void {
    this.#isolated.add(node);
    this.#applyRules();
  }

  heal(node: ClusterNode): void {
    this.#isolated.delete(node);
    this.#applyRules();
  }

  /**
   * Partitions the network into `groups` until {@link healPartition} is called. A node that is in
   * no group can reach every node.
   */
  partition(...groups: readonly (readonly ClusterNode[])[]): void {
    const sideOf = (node: ClusterNode) => groups.find((group) => group.includes(node));
    this.#applyRules({
      cut: (from, to) => !sideOf(from) || !sideOf(to) || sideOf(from) === sideOf(to),
    });
  }

  /** Adds `roundTrip` to the links between two groups of nodes. */
  separate(near: readonly ClusterNode[], far: readonly ClusterNode[], roundTrip: Millis): void {
    const toIndex = ({ host }: ClusterNode): number => host.index;
    const links = { from: near.map(toIndex), to: far.map(toIndex), both: true };
    this.#world.network.injectFault(this.now, { kind: "delay", extra: roundTrip / 2, ...links });
  }

  healPartition(): void {
    this.partition();
  }

  #applyRules(changed: Readonly<Record<string, LinkFilter>> = {}): void {
    const { network, now, recorded } = this.#world;
    const rules = Object.assign(this.#rules, changed);
    const isReachable: LinkFilter = (from, to) =>
      !this.#isolated.has(from) && !this.#isolated.has(to);
    for (const fault of this.#faults) network.clearFault(fault);
    this.#faults = (["udp", "tcp"] as const).flatMap((protocol) =>
      recorded.flatMap((source) => {
        const links = [isReachable, rules.link, rules.cut, rules[protocol]];
        const to = recorded
          .filter((target) => links.some((allows) => allows?.(source, target) === false))
          .map(({ host }) => host.index);
        const from = [source.host.index];
        return to.length === 0 ? [] : [{ kind: "filter", protocol, from, to, both: false }];
      }),
    );
    for (const fault of this.#faults) network.injectFault(now, fault);
  }

  /** Executes the node's pending outputs. Call this after invoking its Serf instance directly. */
  flush(node: ClusterNode): void {
    if (node.up) node.process.dispatch(() => {});
  }

  perform(node: ClusterNode, outputs: readonly SerfOutput[]): void {
    for (const output of outputs) this.#world.execute(node.process, output);
    this.flush(node);
  }

  run(duration: Millis): void {
    // The test may have called a node's Serf instance directly, so flush pending outputs first.
    for (const node of this.nodes) if (node.process.isRunning) this.flush(node);
    this.#world.run(duration);
  }

  /**
   * Runs until `condition` holds, checking it after every millisecond with activity. Returns false
   * if `limit` elapses first.
   */
  runUntil(condition: () => boolean, limit: Millis): boolean {
    const world = this.#world;
    const end = world.now + limit;
    let hadActivity = false;
    world.observer = {
      onStep: () => {
        hadActivity = true;
      },
    };
    for (this.run(0); world.now < end; hadActivity = false) {
      world.runUntil(Math.min(end, world.now + 1));
      if (hadActivity && condition()) return true;
    }
    return false;
  }

  /** Counts the other nodes by the SWIM state that they have for `name`. */
  countSwimStates(name: string): Record<string, number> {
    const views: Record<string, number> = {};
    for (const node of this.nodes) {
      if (node.name === name) continue;
      const state = node.swimState(name) ?? "unknown";
      views[state] = (views[state] ?? 0) + 1;
    }
    return views;
  }

  /** Returns true if every node sees exactly the running nodes as alive and suspects none. */
  isConverged(): boolean {
    const { nodes } = this;
    return nodes.every((node) => {
      const { alive, suspect } = node.serf.countByState();
      if (alive !== nodes.length || suspect > 0) return false;
      return nodes.every(({ name }) => node.swimState(name) === "alive");
    });
  }
}
