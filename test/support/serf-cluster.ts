import type { Address } from "../../src/base/address.js";
import { SeededRandom } from "../../src/base/random.js";
import type { Bytes, Instant, Millis } from "../../src/base/units.js";
import type { SerfHost } from "../../src/serf/base-context.js";
import type { SerfConfig } from "../../src/serf/config.js";
import type { MemberEvent, SerfEvent, SerfOutput } from "../../src/serf/events.js";
import { Serf } from "../../src/serf/serf.js";
import {
  compactSnapshot,
  formatRecord,
  replaySnapshot,
  type SnapshotRecord,
  type SnapshotState,
} from "../../src/serf/snapshot.js";
import { type NetworkFault, quietConditions } from "../../src/sim/engine/network.js";
import type { Process } from "../../src/sim/engine/process.js";
import { World, type WorldNode } from "../../src/sim/engine/world.js";
import type { RemoteState } from "../../src/wire/swim-messages.js";
import { RecordedLog } from "./recorded-log.js";

export interface ClusterOptions {
  readonly seed?: number;
  /** The part of all datagrams that get lost. */
  readonly loss?: number;
  /** The part of all datagrams that arrive twice. */
  readonly duplicates?: number;
  /** Up to how much later than others a packet arrives; so datagrams overtake each other. */
  readonly jitter?: Millis;
}

export type NodeOptions = Partial<SerfConfig> &
  Pick<SerfHost, "meter" | "noteChange" | "observe" | "saveKeyring"> & { readonly host?: number };

/** Whether packets get from one node to another. */
type Link = (from: ClusterNode, to: ClusterNode) => boolean;

/** A snapshot that is new. */
export const emptySnapshot: SnapshotState = {
  alive: new Map(),
  clock: 0,
  eventClock: 0,
  queryClock: 0,
};

function addressOf(host: number): Address {
  return { ip: Uint8Array.of(10, 0, 0, host), port: 7946 };
}

/** One life of a member in the simulator, and all that came out of it. */
export class ClusterNode {
  readonly name: string;
  readonly log = new RecordedLog();
  readonly swimLog = new RecordedLog();
  /** What handlers would have been told. */
  readonly events: SerfEvent[] = [];
  /** The same, all of it, with the time. */
  readonly history: { readonly at: Instant; readonly event: SerfEvent }[] = [];
  /** Every datagram it sent, before the network decided what became of it. */
  readonly sent: { readonly to: Address; readonly payload: Bytes }[] = [];
  /** What it had for its snapshot since its start. */
  readonly records: SnapshotRecord[] = [];
  /** Why it had to stop. */
  stopped: string | undefined;
  readonly host: WorldNode;
  readonly #options: NodeOptions;

  constructor(host: WorldNode, options: NodeOptions) {
    this.name = host.name;
    this.host = host;
    this.#options = options;
  }

  /** The simulator's member, with the test's settings, logs and listeners. */
  newSerf(config: SerfConfig, host: SerfHost): Serf {
    const logs = { serf: this.log, swim: this.swimLog };
    return new Serf({ ...config, ...this.#options }, { ...host, ...this.#options, logs });
  }

  note(at: Instant, output: SerfOutput): void {
    if (output.kind === "packet") this.sent.push(output);
    if (output.kind === "record") this.records.push(output.record);
    if (output.kind === "stop") this.stopped = output.reason;
    if (output.kind !== "event") return;
    this.events.push(output.event);
    this.history.push({ at, event: output.event });
  }

  get process(): Process {
    return this.host.process as Process;
  }

  get serf(): Serf {
    return this.process.serf;
  }

  get address(): Address {
    return this.host.address;
  }

  /** False once it crashed or had to stop. */
  get up(): boolean {
    return this.process.up;
  }

  /** `member-join a b` and so on, of the member events so far. */
  get told(): string[] {
    return this.events
      .filter((event): event is MemberEvent => event.kind.startsWith("member-"))
      .map((event) => [event.kind, ...event.members.map((member) => member.name)].join(" "));
  }

  /** What SWIM holds of `name` here; undefined if it does not know it. */
  stateOf(name: string): RemoteState | undefined {
    for (const member of this.serf.swimMembers()) if (member.name === name) return member.state;
    return undefined;
  }

  /** What its next start would recover. */
  get snapshot(): SnapshotState {
    const before = compactSnapshot(this.#options.snapshot ?? emptySnapshot);
    return replaySnapshot(before + this.records.map(formatRecord).join(""), false);
  }

  /** The status of every member, by name. */
  get view(): Record<string, string> {
    return Object.fromEntries(this.serf.members().map(({ name, status }) => [name, status]));
  }
}

/** A world whose nodes keep what they put out, and in which datagrams get lost while connections are spared. */
class RecordingWorld extends World {
  /** By the index of their host. */
  readonly recorded: ClusterNode[] = [];
  isLost: () => boolean = () => false;

  override carryOut(process: Process, output: SerfOutput): void {
    this.recorded[process.node]?.note(this.now, output);
    if (output.kind !== "packet" || !this.isLost()) super.carryOut(process, output);
  }
}

/**
 * A small group in the simulator, in the words of tests. A packet takes 1 ms and is not compressed unless a
 * node's options say so, which would take a third of the time; the same seed gives the same history.
 */
export class SerfCluster {
  /** The part of all datagrams that get lost. */
  loss: number;
  readonly #world: RecordingWorld;
  /** A packet passes if all rules for its protocol let it. */
  readonly #rules: Partial<Record<"link" | "udp" | "tcp" | "cut", Link>> = {};
  readonly #silenced = new Set<ClusterNode>();
  /** What the rules mean for the nodes that there are. */
  #faults: NetworkFault[] = [];

  constructor({ duplicates = 0, jitter = 0, loss = 0, seed = 1 }: ClusterOptions = {}) {
    const conditions = { ...quietConditions, latency: 1, jitter, duplication: duplicates };
    const random = new SeededRandom(seed, 0xffff);
    this.loss = loss;
    this.#world = new RecordingWorld({ seed, conditions, config: { compression: false } });
    this.#world.isLost = () => random.next() < this.loss;
  }

  get now(): Instant {
    return this.#world.now;
  }

  /** The nodes that are up. */
  get nodes(): readonly ClusterNode[] {
    return this.#world.recorded.filter(({ up }) => up);
  }

  /** Starts a node at an address of its own; `host` in the options chooses one. */
  add(name: string, options: NodeOptions = {}): ClusterNode {
    const { recorded } = this.#world;
    const host = this.#world.add(name, addressOf(options.host ?? recorded.length + 1));
    const node = new ClusterNode(host, options);
    recorded.push(node);
    this.#applyRules();
    this.#world.start(host, { newSerf: (...parts) => node.newSerf(...parts) });
    return node;
  }

  /** A group of nodes that have joined the first one and know each other. */
  addGroup(names: readonly string[], options: NodeOptions = {}): ClusterNode[] {
    const nodes = names.map((name) => this.add(name, options));
    const [first, ...others] = nodes;
    if (first !== undefined) for (const node of others) this.join(node, first);
    this.run(5_000);
    return nodes;
  }

  /** Gives the host of a node another address, of which {@link Serf.move} tells the node. */
  readdress(node: ClusterNode, host: number): void {
    this.#world.move(node.host, addressOf(host));
  }

  join(node: ClusterNode, target: ClusterNode, replay = false): void {
    node.process.join([target], replay);
  }

  /** Does something to the cluster at an instant to come. */
  at(when: Instant, run: () => void): void {
    this.#world.at(when, run);
  }

  /** Stops a node with its host, without a word. */
  crash(node: ClusterNode): void {
    this.#world.crash(node.host, "kept", true);
  }

  /** As {@link crash}, but its host is still there and refuses connections. */
  kill(node: ClusterNode): void {
    this.#world.crash(node.host);
  }

  /** Stops a node as SIGSTOP does: its sockets stay open and take what fits. */
  pause(node: ClusterNode): void {
    this.#world.pause(node.host);
  }

  resume(node: ClusterNode): void {
    this.#world.resume(node.host);
  }

  /** Packets pass only if this says so, and so connections only if it does of both ways. */
  set link(passes: Link) {
    this.#applyRules({ link: passes });
  }

  /** Datagrams pass only if this says so as well. */
  set udp(passes: Link) {
    this.#applyRules({ udp: passes });
  }

  /** The packets of connections pass only if this says so as well. */
  set tcp(passes: Link) {
    this.#applyRules({ tcp: passes });
  }

  /** Loses everything to and from a node that goes on. */
  silence(node: ClusterNode): void {
    this.#silenced.add(node);
    this.#applyRules();
  }

  heal(node: ClusterNode): void {
    this.#silenced.delete(node);
    this.#applyRules();
  }

  /** Cuts the network between each of `groups` and the others, until {@link mend}. A node of none reaches all. */
  cut(...groups: readonly (readonly ClusterNode[])[]): void {
    const sideOf = (node: ClusterNode) => groups.find((group) => group.includes(node));
    this.#applyRules({
      cut: (from, to) => !sideOf(from) || !sideOf(to) || sideOf(from) === sideOf(to),
    });
  }

  mend(): void {
    this.cut();
  }

  #applyRules(changed: Readonly<Record<string, Link>> = {}): void {
    const { network, now, recorded } = this.#world;
    const rules = Object.assign(this.#rules, changed);
    const isHeard: Link = (from, to) => !this.#silenced.has(from) && !this.#silenced.has(to);
    for (const fault of this.#faults) network.end(fault);
    this.#faults = (["udp", "tcp"] as const).flatMap((protocol) =>
      recorded.flatMap((source) => {
        const links = [isHeard, rules.link, rules.cut, rules[protocol]];
        const to = recorded
          .filter((target) => links.some((passes) => passes?.(source, target) === false))
          .map(({ host }) => host.index);
        const from = [source.host.index];
        return to.length === 0 ? [] : [{ kind: "filter", protocol, from, to, both: false }];
      }),
    );
    for (const fault of this.#faults) network.begin(now, fault);
  }

  /** Carries out what a node wants done, after a command was given to it. */
  settle(node: ClusterNode): void {
    if (node.up) node.process.feed(() => {});
  }

  perform(node: ClusterNode, outputs: readonly SerfOutput[]): void {
    for (const output of outputs) this.#world.carryOut(node.process, output);
    this.settle(node);
  }

  run(duration: Millis): void {
    // The test may have given commands to a member directly.
    for (const node of this.nodes) if (node.process.runs) this.settle(node);
    this.#world.run(duration);
  }

  /** Runs until `reached`, asked after every millisecond in which something happens; true if it is in time. */
  runUntil(reached: () => boolean, limit: Millis): boolean {
    const world = this.#world;
    const end = world.now + limit;
    let isTouched = false;
    world.observer = {
      touched: () => {
        isTouched = true;
      },
    };
    for (this.run(0); world.now < end; isTouched = false) {
      world.runUntil(Math.min(end, world.now + 1));
      if (isTouched && reached()) return true;
    }
    return false;
  }

  /** How many of the others SWIM has see `name` in which state. */
  viewsOf(name: string): Record<string, number> {
    const views: Record<string, number> = {};
    for (const node of this.nodes) {
      if (node.name === name) continue;
      const state = node.stateOf(name) ?? "unknown";
      views[state] = (views[state] ?? 0) + 1;
    }
    return views;
  }

  /** True if SWIM has all nodes see each other alive, and nobody else. */
  isOneGroup(): boolean {
    const { nodes } = this;
    return nodes.every((node) => {
      const { alive, suspect } = node.serf.instances();
      if (alive !== nodes.length || suspect > 0) return false;
      return nodes.every(({ name }) => node.stateOf(name) === "alive");
    });
  }
}
