import { execFileSync, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { timeUntil } from "../../support/harness/waiting.ts";

/** A simulated host, backed by a network namespace. */
export interface Host {
  readonly ip: string;
  /** Command prefix that runs a program in the host's namespace. */
  readonly within: readonly string[];
}

/** Selects packets to drop silently. */
export interface DropRule {
  readonly from: Host;
  /** Destination host. Matches all hosts if undefined. */
  readonly to?: Host | undefined;
  /** Matches all protocols if undefined. */
  readonly protocol?: "udp" | "tcp" | undefined;
  /** Destination port. Matches all ports if undefined. */
  readonly port?: number | undefined;
}

const addBridge = join(packageRoot, "test/support/system/add-bridge.sh");

let networkCount = 0;

/**
 * A set of network namespaces connected by a bridge. Links can be taken down, and packets can be
 * dropped in one direction. Dropping uses policy routing to a dead-end veth, which works on any
 * kernel.
 */
export class Network {
  readonly hosts: readonly Host[];
  /** The test process's own address on the bridge, if `connected` is set. */
  readonly ip: string;
  readonly #namespaces: readonly string[];
  readonly #switch: string;
  readonly #testVeth: string | undefined;
  #lastRulePriority = 10;

  /**
   * If `connected` is set, the test's own namespace is also attached to the bridge. `net` is the
   * first three octets of every address.
   */
  constructor(
    count: number,
    { connected = false, net = `10.79.${(process.pid + networkCount) % 250}` } = {},
  ) {
    networkCount += 1;
    const prefix = `gdn${process.pid}-${networkCount}`;
    this.ip = `${net}.254`;
    this.#testVeth = connected ? prefix : undefined;
    this.#switch = `${prefix}-switch`;
    this.#namespaces = Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
    this.hosts = this.#namespaces.map((name, index) => ({
      ip: `${net}.${index + 1}`,
      within: ["ip", "netns", "exec", name],
    }));
    try {
      this.#setUp();
    } catch (error) {
      this.remove();
      throw error;
    }
  }

  host(index: number): Host {
    const host = this.hosts[index];
    if (host === undefined) throw new Error(`there is no host ${index}`);
    return host;
  }

  /** Connects all hosts to another network, whose addresses start with the three octets of `net`. */
  addInterface(name: string, net: string): void {
    this.#addBridge(name);
    for (const [index, namespace] of this.#namespaces.entries()) {
      const port = `${name}-${index}`;
      runIpBatch(
        [
          `link add ${port} type veth peer name ${name} netns ${namespace}`,
          `link set ${port} master ${name} up`,
        ],
        this.#switch,
      );
      runIpBatch([`addr add ${net}.${index + 1}/24 dev ${name}`, `link set ${name} up`], namespace);
    }
  }

  /**
   * Replaces the IPv4 addresses of the hosts, and of the test process, with IPv6 addresses. Returns the
   * hosts with their new addresses.
   */
  switchToIpv6(): readonly Host[] {
    const toIpv6 = (ip: string): string => `fd79:${ip.split(".").slice(1).join(":")}::1`;
    const getCommands = (ip: string, device: string): readonly string[] => [
      `addr del ${ip}/24 dev ${device}`,
      `addr add ${toIpv6(ip)}/48 dev ${device} nodad`,
    ];
    if (this.#testVeth !== undefined) {
      // A container without IPv6 disables it on every new interface.
      writeFileSync(`/proc/sys/net/ipv6/conf/${this.#testVeth}/disable_ipv6`, "0");
      runIpBatch(getCommands(this.ip, this.#testVeth));
    }
    return this.hosts.map(({ ip, within }, index) => {
      runIpBatch(getCommands(ip, "eth0"), this.#namespaces[index]);
      return { ip: toIpv6(ip), within };
    });
  }

  /** Sets the host's bridge port up or down. */
  setLink(host: Host, isUp: boolean): void {
    const port = `port${this.hosts.indexOf(host)}`;
    runIpBatch([`link set ${port} ${isUp ? "up" : "down"}`], this.#switch);
  }

  /** Sends SIGKILL to all of a host's processes at once, as when its container is killed. */
  killProcesses(host: Host): void {
    this.signalProcesses(host, "KILL");
  }

  signalProcesses(host: Host, signal: "KILL" | "STOP" | "CONT"): void {
    const name = this.#namespaces[this.hosts.indexOf(host)];
    const pids = runIpBatch([`netns pids ${name}`]).match(/\d+/g);
    // This fails for a process that has exited since it was listed, which does no harm.
    if (pids !== null) spawnSync("sh", ["-c", `kill -${signal} ${pids.join(" ")}`]);
  }

  /** Drops the matching packets. Returns a function that removes the rules. */
  drop(...dropRules: readonly DropRule[]): () => void {
    const rules = new Map<string, string[]>();
    for (const { from, port, protocol, to } of dropRules) {
      this.#lastRulePriority += 1;
      const rule = [
        to === undefined ? "" : `to ${to.ip}`,
        protocol === undefined ? "" : `ipproto ${protocol}`,
        port === undefined ? "" : `dport ${port}`,
        `lookup 100 priority ${this.#lastRulePriority}`,
      ].join(" ");
      const name = this.#namespaces[this.hosts.indexOf(from)] ?? "";
      rules.set(name, [...(rules.get(name) ?? []), rule]);
    }
    const change = (action: "add" | "del"): void => {
      for (const [name, hostRules] of rules) {
        runIpBatch(
          hostRules.map((rule) => `rule ${action} ${rule}`),
          name,
        );
      }
    };
    change("add");
    return () => change("del");
  }

  /**
   * Drops all traffic between `host` and the other hosts, or only traffic to `port`. The test
   * process can still reach the host.
   */
  isolate(host: Host, port?: number): () => void {
    const protocols = port === undefined ? [undefined] : (["udp", "tcp"] as const);
    const peers = this.hosts.filter((peer) => peer !== host);
    return this.drop(
      ...peers.flatMap((peer) =>
        protocols.flatMap((protocol) => [
          { from: host, to: peer, protocol, port },
          { from: peer, to: host, protocol, port },
        ]),
      ),
    );
  }

  /** Waits until every host's link-local IPv6 address has passed duplicate address detection. */
  async waitForIpv6(): Promise<void> {
    for (const name of this.#namespaces) {
      await timeUntil("the IPv6 address is ready", () => {
        const output = runIpBatch(["addr show dev eth0 scope link"], name);
        return output.includes("fe80:") && !output.includes("tentative");
      });
    }
  }

  remove(): void {
    // Deleting a namespace also deletes its veth pairs.
    for (const name of [...this.#namespaces, this.#switch]) spawnSync("ip", ["netns", "del", name]);
  }

  #addBridge(name: string): void {
    const bridge = [name, "mcast_snooping", "0", "forward_delay", "0"];
    execFileSync("ip", ["netns", "exec", this.#switch, addBridge, ...bridge]);
  }

  #setUp(): void {
    runIpBatch([this.#switch, ...this.#namespaces].map((name) => `netns add ${name}`));
    const testVeth = this.#testVeth;
    runIpBatch([
      ...this.#namespaces.flatMap((name, index) => [
        `link add eth0 netns ${name} type veth peer name port${index} netns ${this.#switch}`,
        `link add sink netns ${name} type veth peer name sink${index} netns ${this.#switch}`,
      ]),
      ...(testVeth === undefined
        ? []
        : [
            `link add ${testVeth} type veth peer name test netns ${this.#switch}`,
            `addr add ${this.ip}/24 dev ${testVeth}`,
            `link set ${testVeth} up`,
          ]),
    ]);
    this.#addBridge("br0");
    runIpBatch(
      [
        ...this.#namespaces.flatMap((_, index) => [
          `link set port${index} master br0 up`,
          `link set sink${index} up`,
        ]),
        ...(testVeth === undefined ? [] : ["link set test master br0 up"]),
      ],
      this.#switch,
    );
    for (const [index, name] of this.#namespaces.entries()) {
      runIpBatch(
        [
          `addr add ${this.hosts[index]?.ip}/24 dev eth0`,
          "link set lo up",
          "link set eth0 up",
          "link set sink up",
          "route add 224.0.0.0/4 dev eth0",
          "neigh add 192.0.2.1 dev sink lladdr 02:00:00:00:00:01 nud permanent",
          "route add default via 192.0.2.1 dev sink onlink table 100",
        ],
        name,
      );
    }
  }
}

/** Runs a command on a host, and throws if it fails. */
export function runOn({ within }: Host, command: readonly string[], input?: string): void {
  const [program = "", ...args] = [...within, ...command];
  // Writing to a command that does not read its input fails with EPIPE if it exits first.
  execFileSync(program, args, input === undefined ? {} : { input: `${input}\n` });
}

/** Runs `ip` commands as a batch, optionally in a namespace, and returns their output. */
function runIpBatch(commands: readonly string[], name?: string): string {
  const within = name === undefined ? [] : ["-n", name];
  const input = `${commands.join("\n")}\n`;
  const { status, stderr, stdout } = spawnSync("ip", [...within, "-batch", "-"], {
    input,
    encoding: "utf8",
  });
  if (status !== 0) throw new Error(`ip ${within.join(" ")}: ${stderr}\n${input}`);
  return stdout;
}
