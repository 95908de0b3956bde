import { getLbMembers } from "../../src/agent/member/member-list.js";
import { formatIp } from "../../src/base/cluster/address.js";
import { OperatorError } from "../../src/base/errors.js";
import { randomIntBelow, SeededRandom } from "../../src/base/random.js";
import { type Instant, type Millis, seconds } from "../../src/base/units.js";
import type { BalancerConfig } from "../../src/lb/config/config.js";
import type { LbMember } from "../../src/lb/model/state.js";
import { Balancer } from "../../src/lb/reconciler/balancer.js";
import type { BalancerTask, TaskOutcome } from "../../src/lb/reconciler/coroutine.js";
import {
  ClusterSimulator,
  type SimNode,
  type SimNodeConfig,
} from "../../src/sim/engine/cluster-simulator.js";
import type { NetworkFault } from "../../src/sim/engine/network.js";
import type { SimProcess } from "../../src/sim/engine/sim-process.js";
import { extractUnmanagedLines, FakeProxy } from "../lb/support/fake-proxy.js";
import { sampleBalancer } from "../lb/support/samples.js";
import { RecordedLog } from "../support/recorded-log.js";

/**
 * The occupant of an IP address. A `non-member` is not part of the cluster but still accepts
 * connections.
 */
type Container = { readonly process: SimProcess; isReady: boolean } | "non-member";

/**
 * Maximum time for which a dead member's server may still get requests, while the cluster detects
 * the failure.
 */
const maxDetectionTime: Millis = seconds(15);

/** Additional allowance after a proxy or disk fault, for the retry backoff. */
const maxRetryBackoff: Millis = seconds(35);

export interface BalancerSimulationOptions {
  /** Settings of every agent. */
  readonly config?: SimNodeConfig;
  /** Whether the balancer probes services itself (default true). */
  readonly probe?: boolean;
}

/**
 * A simulated cluster of real members with one balancer. Every balancer task takes time and may
 * fail before or after taking effect, and an operator edits the same config file concurrently.
 *
 * Containers get the lowest free address, as with Docker.
 */
export class BalancerSimulation {
  readonly world: ClusterSimulator;
  readonly proxy: FakeProxy;
  readonly log = new RecordedLog();
  readonly containers = new Map<string, Container>();
  /** Content of the proxy's config file. */
  text = "global one\n";
  /** The lines outside the managed block, as of the operator's last edit. */
  operatorLines = extractUnmanagedLines(this.text);
  /** For each address, the time since which no ready member has occupied it. */
  readonly #vacantSince = new Map<string, Instant>();
  /** Each process's container IP, keyed by its simulated gossip IP. */
  readonly #containerIps = new Map<string, string>();
  readonly #random: SeededRandom;
  readonly #store = new Map<string, unknown>();
  readonly #agent: SimNode;
  readonly #config: BalancerConfig;
  #balancer: Balancer | undefined;
  #generation = 0;
  #staged: string | undefined;
  #lastRead = "";
  #lastGood: string | undefined;
  #faultsUntil: Instant = 0;
  #edits = 0;
  #lastView = "";
  /** The indexes of the nodes that the balancer's host cannot reach. */
  readonly #unreachable = new Set<number>();

  constructor(seed: number, web: number, options: BalancerSimulationOptions = {}) {
    this.world = new ClusterSimulator({ seed, config: options.config ?? {} });
    this.#random = new SeededRandom(seed, 0xba1);
    const host = { now: () => this.world.now, sleep: async () => {} };
    this.proxy = new FakeProxy(host, this.text);
    const [pool] = sampleBalancer().pools;
    if (pool === undefined) throw new Error("the sample has a pool");
    const probe = options.probe === false ? undefined : { path: undefined, timeout: 200, tries: 1 };
    this.#config = sampleBalancer({ pools: [{ ...pool, probe }] });
    this.#agent = this.world.add("lb1");
    this.world.start(this.#agent);
    for (let index = 1; index <= web; index += 1) this.start(this.world.add(`web${index}`));
    this.world.observer = {
      onStep: (process) => {
        if (process === this.#agent.process) this.#updateBalancer(process);
      },
      onSend: () => {},
      onEvent: () => {},
      onStart: () => {},
      onStop: () => {},
    };
    this.restartBalancer();
  }

  /** Starts a node in a new container, which may reuse another container's former address. */
  start(node: SimNode): void {
    const config = { tags: new Map([["role", "web"]]) };
    const process = this.world.start(node, { elsewhere: true, config });
    this.#addContainer({ process, isReady: true });
    const seed = this.#agent.address;
    process.dispatch((now) => process.serf.join(now, [seed], false, () => {}));
  }

  /** With `hostDown` the host goes silent; otherwise it refuses connections. */
  crash(node: SimNode, hostDown = false): void {
    this.#removeContainer(node.process);
    this.world.crash(node, "kept", hostDown);
  }

  leave(node: SimNode): void {
    const { process } = node;
    if (process === undefined || !this.#markLeaving(process)) return;
    process.dispatch((now) => process.serf.leave(now, () => {}));
    this.world.at(this.world.now + seconds(6), () => {
      if (node.process === process) this.crash(node);
    });
  }

  /** Drops all traffic between two hosts, service probes included. Returns a function that restores it. */
  disconnect(a: SimNode, b: SimNode): () => void {
    const links = { from: [a.index], to: [b.index], both: true };
    const fault: NetworkFault = { kind: "partition", period: 0, ...links };
    this.world.network.injectFault(this.world.now, fault);
    const peer = a === this.#agent ? b : b === this.#agent ? a : undefined;
    if (peer !== undefined) this.#unreachable.add(peer.index);
    return () => {
      this.world.network.clearFault(fault);
      if (peer !== undefined) this.#unreachable.delete(peer.index);
    };
  }

  /** Runs a container that is not a cluster member for `duration`. */
  addStranger(duration: Millis): void {
    const ip = this.#addContainer("non-member");
    this.world.at(this.world.now + duration, () => this.containers.delete(ip));
  }

  /**
   * Starts the balancer, killing any previous instance mid-task. The new instance inherits the
   * stored state.
   */
  restartBalancer(): void {
    this.#generation += 1;
    const generation = this.#generation;
    const { world } = this;
    const host = {
      log: this.log,
      now: () => world.now,
      wallClock: () => new Date(1_700_000_000_000 + world.now).toISOString(),
      after: (delay: Millis, run: () => void) => {
        let isCancelled = false;
        world.at(world.now + Math.max(0, delay), () => {
          if (!isCancelled && generation === this.#generation) run();
        });
        return () => {
          isCancelled = true;
        };
      },
    };
    const shared = {
      host,
      config: {
        stateDir: "/state",
        interval: seconds(30),
        watchInterval: seconds(2),
        settleTime: seconds(1),
        settleLimit: seconds(10),
        trackFile: undefined,
        virtualIp: undefined,
        balancers: [this.#config],
      },
      mode: "manage" as const,
      audit: { add: () => {} },
      onStatusChange: () => {},
    };
    this.#balancer = new Balancer(this.#config, shared, {
      proxy: this.proxy,
      stateStore: {
        read: (key) => this.#store.get(key),
        write: (key, value) => void this.#store.set(key, structuredClone(value)),
      },
      execute: (task, done) => this.#execute(generation, task, done),
    });
    this.#lastView = "";
    if (this.#agent.process !== undefined) this.#updateBalancer(this.#agent.process);
  }

  /** Makes balancer tasks slow or fail at random for `duration`. */
  injectTaskFaults(duration: Millis): void {
    this.#faultsUntil = this.world.now + duration;
  }

  /**
   * Simulates an operator who adds a line, valid or not, optionally reloads the proxy, and removes
   * the line later.
   */
  edit(line: string, reload: boolean): void {
    this.#edits += 1;
    const editedLine = `${line} ${this.#edits}`;
    this.#setLines([editedLine, ...this.text.split("\n")]);
    if (reload && !line.startsWith("bad")) this.proxy.restart(this.text);
    this.injectTaskFaults(seconds(5));
    this.world.at(this.world.now + seconds(4), () =>
      this.#setLines(this.text.split("\n").filter((current) => current !== editedLine)),
    );
  }

  get status() {
    if (this.#balancer === undefined) throw new Error("it was opened");
    return this.#balancer.status();
  }

  /** The addresses of the members that are alive and ready. */
  get expectedIps(): readonly string[] {
    return [...this.containers]
      .filter(([, container]) => container !== "non-member" && container.isReady)
      .map(([ip]) => ip)
      .sort();
  }

  get served(): readonly string[] {
    const ready = this.proxy.servers.filter(({ state }) => state === "ready");
    return ready.map(({ ip }) => ip).sort();
  }

  /** Describes a violated safety invariant, or is undefined if all hold. */
  get violation(): string | undefined {
    if (extractUnmanagedLines(this.text) !== this.operatorLines)
      return `lines of the operator are gone: ${this.text}`;
    const { now } = this.world;
    const served = this.served;
    const expected = new Set(this.expectedIps);
    const bound =
      maxDetectionTime + (now < this.#faultsUntil + maxRetryBackoff ? maxRetryBackoff : 0);
    const wrong = served.find(
      (ip) => !expected.has(ip) && now - (this.#vacantSince.get(ip) ?? 0) > bound,
    );
    if (wrong === undefined) return undefined;
    const container = this.containers.get(wrong);
    const occupant =
      container === undefined || container === "non-member"
        ? (container ?? "nobody")
        : container.process.name;
    return `${wrong} gets requests, where ${occupant} is`;
  }

  #addContainer(container: Container): string {
    let last = 1;
    while (this.containers.has(`10.9.0.${last}`)) last += 1;
    const ip = `10.9.0.${last}`;
    this.containers.set(ip, container);
    if (container === "non-member") return ip;
    this.#vacantSince.delete(ip);
    this.#containerIps.set(formatIp(container.process.address.ip), ip);
    return ip;
  }

  /** Marks a process's container as not ready. Returns false if it already was. */
  #markLeaving(process: SimProcess): boolean {
    for (const [ip, container] of this.containers) {
      if (container === "non-member" || container.process !== process || !container.isReady)
        continue;
      container.isReady = false;
      this.#vacantSince.set(ip, this.world.now);
      return true;
    }
    return false;
  }

  #removeContainer(process: SimProcess | undefined): void {
    if (process === undefined) return;
    this.#markLeaving(process);
    for (const [ip, container] of this.containers) {
      if (container !== "non-member" && container.process === process) this.containers.delete(ip);
    }
  }

  #setLines(lines: readonly string[]): void {
    this.text = lines.join("\n");
    this.operatorLines = extractUnmanagedLines(this.text);
  }

  /** Passes the agent's member list to the balancer if it has changed. */
  #updateBalancer({ serf }: SimProcess): void {
    const { now } = this.world;
    const members = getLbMembers(serf).map(
      (member): LbMember => ({ ...member, ip: this.#containerIps.get(member.ip) ?? member.ip }),
    );
    const health = serf.health(now);
    const seen = members.map(({ ip, name, status, suspected }) => [ip, name, status, suspected]);
    const viewKey = JSON.stringify([seen, health]);
    if (viewKey === this.#lastView) return;
    this.#lastView = viewKey;
    this.#balancer?.update({ self: "lb1", members, health, joined: members.length > 1 }, 0);
  }

  #execute(generation: number, task: BalancerTask, done: (outcome: TaskOutcome) => void): void {
    const isFaulty = this.world.now < this.#faultsUntil;
    const isLate = isFaulty && randomIntBelow(this.#random, 4) === 0;
    const faultMode = isFaulty ? randomIntBelow(this.#random, 4) : 3;
    const delay = isLate
      ? seconds(1 + randomIntBelow(this.#random, 3))
      : randomIntBelow(this.#random, 20);
    this.world.at(this.world.now + delay, () => {
      // A killed balancer instance receives no more results.
      if (generation === this.#generation) done(this.#runWithFault(task, faultMode));
    });
  }

  /**
   * Runs a task. With `faultMode` 0 it fails without effect; with 1 a change takes effect but
   * reports a failure.
   */
  #runWithFault(task: BalancerTask, faultMode: number): TaskOutcome {
    const failure = { error: new OperatorError(`no answer to ${task.do}`) };
    const isChange = task.do === "perform" || task.do === "reload";
    if (task.do !== "probe" && task.do !== "observe" && faultMode === 0) return failure;
    try {
      const value = this.#runTask(task);
      return isChange && faultMode === 1 ? failure : { value };
    } catch (error) {
      return { error };
    }
  }

  #runTask(task: BalancerTask): unknown {
    const { proxy } = this;
    switch (task.do) {
      case "observe":
        return proxy.observeNow();
      case "perform":
        return proxy.performNow(...task.args);
      case "reload":
        return proxy.reloadNow(task.args[1]);
      case "render":
        return proxy.renderNow(task.args[0], task.args[1]);
      case "check":
        return proxy.checkNow(task.args[1]);
      case "read":
        this.#lastRead = this.text;
        return this.text;
      case "stage":
        [this.#staged] = task.args;
        return "/staged";
      case "discard":
      case "keep":
        return "";
      case "write":
        if (this.text !== this.#lastRead) throw new OperatorError("was changed by the operator");
        this.#lastRead = this.#staged ?? this.text;
        this.text = this.#lastRead;
        return undefined;
      case "confirm":
        this.#lastGood = this.#lastRead;
        return undefined;
      case "restore": {
        const good = this.#lastGood ?? this.text;
        this.text = proxy.copyManagedBlocks(this.text, good);
        this.#lastRead = this.text;
        return { text: this.text, isWhole: this.text === good };
      }
      case "probe": {
        const [{ ip, failOnlyIfRefused }] = task.args;
        const container = this.containers.get(ip);
        if (typeof container === "object" && this.#unreachable.has(container.process.node))
          return undefined;
        if (failOnlyIfRefused === true) return container === "non-member" ? undefined : "";
        if (container === undefined) return undefined;
        return container === "non-member" ? "404 database" : "200 web";
      }
    }
  }
}
