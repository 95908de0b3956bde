import type { Millis } from "../../../src/base/units.js";
import type { VirtualIpConfig } from "../../../src/lb/config/config.js";
import type { ClusterView, LbMember } from "../../../src/lb/model.js";
import type { FloatingAddress } from "../../../src/lb/vip/interface-address.js";
import { VirtualIp } from "../../../src/lb/vip/virtual-ip.js";
import type { BalancerReconciled } from "../../../src/observe/deed.js";
import { VirtualHost } from "./virtual-host.js";

const shared = "192.0.2.100";

/** Simulated delays for gossiping a tag, and from a crash to suspicion and to failure. */
const gossipTime: Millis = 200;
const suspectAfter: Millis = 1_500;
const failAfter: Millis = 6_000;

const config: VirtualIpConfig = {
  address: `${shared}/24`,
  interface: "eth0",
  port: 80,
  checkPath: undefined,
  checkInterval: 250,
  checkTimeout: 200,
  holdDown: 2_000,
};

/** A simulated host that is either a balancer or a witness. */
class Machine {
  readonly name: string;
  readonly ip: string;
  /** Partition ID. Only machines with the same ID can reach each other. */
  island = 0;
  isAlive = true;
  proxyServes = true;
  proxyAnswers = true;
  hasAddress = false;
  /** If set, `ip addr add` fails with this message. */
  refuses: string | undefined;
  tags = new Map<string, string>();
  virtualIp: VirtualIp | undefined;
  readonly moves: BalancerReconciled[] = [];
  /** Time at which each unreachable peer was lost. */
  readonly missed = new Map<string, number>();
  /** The peers' tags as known to this machine. */
  readonly known = new Map<string, ReadonlyMap<string, string>>();

  constructor(name: string, ip: string) {
    this.name = name;
    this.ip = ip;
  }
}

/** Simulates balancers and witnesses on one network, in virtual time. */
export class VipGroup {
  readonly host = new VirtualHost();
  readonly #machines: Machine[];
  /**
   * For each partition, the machine that last announced the address and so receives client traffic.
   */
  readonly #neighbours = new Map<number, Machine>();
  readonly #blind = new Set<Machine>();
  /** The successive sets of holders, such as `lb1`, `lb1 lb2` or an empty string. */
  readonly history: string[] = [];

  constructor(balancers: number, witnesses: number) {
    this.#machines = [
      ...Array.from({ length: balancers }, (_, index) => this.#machine(`lb${index + 1}`, index)),
      ...Array.from({ length: witnesses }, (_, index) =>
        this.#machine(`web${index + 1}`, 100 + index),
      ),
    ];
    for (const machine of this.#machines) {
      for (const other of this.#machines) machine.known.set(other.name, other.tags);
      if (machine.name.startsWith("lb")) this.start(machine.name);
    }
  }

  get now(): number {
    return this.host.now();
  }

  /** Space-separated names of the alive machines that have the address. */
  get holders(): string {
    const having = this.#machines.filter(({ hasAddress, isAlive }) => hasAddress && isAlive);
    return having.map(({ name }) => name).join(" ");
  }

  machine(name: string): Machine {
    const found = this.#machines.find((one) => one.name === name);
    if (found === undefined) throw new Error(`there is no ${name}`);
    return found;
  }

  /** Whether a client in partition 0 reaches a working proxy through the virtual IP. */
  get serves(): boolean {
    return this.#reaches(0, shared);
  }

  /** Starts or restarts a machine's agent with no state. The address stays where it is. */
  start(name: string): void {
    const machine = this.machine(name);
    void machine.virtualIp?.stop();
    const { host } = this;
    machine.virtualIp = new VirtualIp({
      config: { ...config, settleTime: 1_000 },
      address: this.#addressOf(machine),
      host: {
        log: host.log,
        now: () => host.now(),
        wallClock: () => host.wallClock(),
        after: (delay, run) => host.after(delay, () => machine.isAlive && run()),
        publishClaim: (text) => this.setTag(name, "vip", text),
        probe: async ({ ip }) => {
          const answers = this.#reaches(machine.island, ip, machine);
          await host.sleep(answers ? 2 : config.checkTimeout);
          return answers ? "" : undefined;
        },
        onReconciled: (move) => machine.moves.push(move),
      },
      isProxyReachable: () => machine.proxyAnswers,
      onStatusChange: () => {},
    });
    this.#show(machine);
  }

  /** Assigns the address to a machine that does not take part in the election. */
  claimForStranger(name: string): void {
    this.machine(name).hasAddress = true;
    this.#neighbours.set(0, this.machine(name));
  }

  crash(name: string): void {
    const machine = this.machine(name);
    machine.isAlive = false;
    void machine.virtualIp?.stop();
    this.#record();
    this.#separate();
  }

  /** Kills only the agent. The machine, its address and its proxy stay up. */
  killAgent(name: string): void {
    void this.machine(name).virtualIp?.stop();
    this.machine(name).virtualIp = undefined;
    for (const other of this.#machines) if (other.name !== name) this.#miss(other, name);
  }

  setTag(name: string, tag: string, value: string): void {
    const machine = this.machine(name);
    machine.tags = new Map(machine.tags).set(tag, value);
    for (const other of this.#machines) {
      const { tags } = machine;
      const delay = other === machine ? 0 : gossipTime;
      this.host.after(delay, () => {
        if (other.island !== machine.island) return;
        other.known.set(name, tags);
        this.#show(other);
      });
    }
  }

  /** Moves the named machines into a separate partition. */
  cutOff(...names: string[]): void {
    for (const name of names) this.machine(name).island = 1;
    const holder = this.#neighbours.get(0);
    if (holder !== undefined) this.#neighbours.set(1, holder);
    this.#separate();
  }

  /** Blocks health checks between two machines. */
  blind(...names: [string, string]): void {
    for (const name of names) this.#blind.add(this.machine(name));
  }

  /** Heals the partition and gossips all tags again. */
  heal(): void {
    for (const machine of this.#machines) {
      machine.island = 0;
      machine.missed.clear();
    }
    for (const machine of this.#machines) {
      for (const other of this.#machines) {
        this.host.after(gossipTime, () => {
          machine.known.set(other.name, other.tags);
          this.#show(machine);
        });
      }
    }
  }

  advance(span: Millis): Promise<void> {
    return this.host.advance(span);
  }

  /** Advances until `predicate` is true and returns the elapsed time. */
  until(what: string, isSo: () => boolean, limit?: Millis): Promise<Millis> {
    return this.host.until(what, isSo, limit);
  }

  /** Advances by `duration` and returns how long the address was unreachable from partition 0. */
  async downtime(span: Millis): Promise<Millis> {
    let down = 0;
    for (let at = 0; at < span; at += 10) {
      await this.host.advance(10);
      if (!this.serves) down += 10;
    }
    return down;
  }

  #machine(name: string, index: number): Machine {
    return new Machine(name, `192.0.2.${index + 1}`);
  }

  #reaches(island: number, ip: string, asker?: Machine): boolean {
    const target =
      ip === shared
        ? this.#neighbours.get(island)
        : this.#machines.find((machine) => machine.ip === ip);
    if (target === undefined || !target.isAlive || target.island !== island) return false;
    if (asker !== undefined && this.#blind.has(asker) && this.#blind.has(target)) return false;
    return target.proxyServes && (ip !== shared || target.hasAddress);
  }

  #addressOf(machine: Machine): FloatingAddress {
    return {
      interface: "eth0",
      isAssigned: () => machine.hasAddress,
      add: async () => {
        await this.host.sleep(5);
        if (machine.refuses !== undefined) throw new Error(machine.refuses);
        machine.hasAddress = true;
        this.#record();
      },
      remove: async () => {
        await this.host.sleep(5);
        machine.hasAddress = false;
        this.#record();
      },
      announce: async () => {
        if (machine.hasAddress) this.#neighbours.set(machine.island, machine);
      },
    };
  }

  #record(): void {
    if (this.history.at(-1) !== this.holders) this.history.push(this.holders);
  }

  #separate(): void {
    for (const one of this.#machines) {
      for (const other of this.#machines) {
        const isLost = one.island !== other.island || !other.isAlive;
        if (one !== other && isLost) this.#miss(one, other.name);
      }
    }
  }

  #miss(one: Machine, name: string): void {
    if (one.missed.has(name)) return;
    one.missed.set(name, this.now);
    for (const delay of [suspectAfter, failAfter]) this.host.after(delay, () => this.#show(one));
  }

  #show(machine: Machine): void {
    if (machine.isAlive) machine.virtualIp?.update(this.#viewOf(machine));
  }

  #viewOf(machine: Machine): ClusterView {
    const members = this.#machines.map((other): LbMember => {
      const missed = machine.missed.get(other.name);
      const gone = missed === undefined ? 0 : this.now - missed;
      const { name, ip } = other;
      return {
        name,
        ip,
        tags: machine.known.get(name) ?? new Map(),
        status: gone >= failAfter ? "failed" : "alive",
        suspected: gone >= suspectAfter && gone < failAfter,
      };
    });
    return {
      self: machine.name,
      members,
      health: { isolated: false, awareness: 0 },
      joined: true,
    };
  }
}
