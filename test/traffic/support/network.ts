import { spawnSync } from "node:child_process";
import { timeUntil } from "#kit/waiting.js";

/** A simulated host, backed by a network namespace. */
export interface Host {
  readonly ip: string;
  /** Command prefix that runs a program in the host's namespace. */
  readonly within: readonly string[];
}

/** Selects packets to drop silently. */
export interface Loss {
  readonly from: Host;
  /** Destination host. Matches all hosts if undefined. */
  readonly to?: Host | undefined;
  /** Matches all protocols if undefined. */
  readonly protocol?: "udp" | "tcp" | undefined;
  /** Destination port. Matches all ports if undefined. */
  readonly port?: number | undefined;
}

let networks = 0;

/**
 * A set of network namespaces connected by a bridge. Links can be taken down, and packets can be
 * dropped in one direction. Dropping uses policy routing to a dead-end veth, which works on any
 * kernel.
 */
export class Network {
  readonly hosts: readonly Host[];
  /** The test process's own address on the bridge, if `connected` is set. */
  readonly ip: string;
  readonly #names: readonly string[];
  readonly #switch: string;
  readonly #ownCable: string | undefined;
  #lastRule = 10;

  /**
   * If `connected` is set, the test's own namespace is also attached to the bridge. `net` is the
   * first three octets of every address.
   */
  constructor(
    count: number,
    { connected = false, net = `10.79.${(process.pid + networks) % 250}` } = {},
  ) {
    networks += 1;
    const prefix = `gdn${process.pid}-${networks}`;
    this.ip = `${net}.254`;
    this.#ownCable = connected ? prefix : undefined;
    this.#switch = `${prefix}-switch`;
    this.#names = Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
    this.hosts = this.#names.map((name, index) => ({
      ip: `${net}.${index + 1}`,
      within: ["ip", "netns", "exec", name],
    }));
    try {
      this.#wire();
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

  /** Sets the host's bridge port up or down. */
  plug(host: Host, isIn: boolean): void {
    const port = `port${this.hosts.indexOf(host)}`;
    ip([`link set ${port} ${isIn ? "up" : "down"}`], this.#switch);
  }

  /** Drops the matching packets. Returns a function that removes the rules. */
  lose(...losses: readonly Loss[]): () => void {
    const rules = new Map<string, string[]>();
    for (const { from, port, protocol, to } of losses) {
      this.#lastRule += 1;
      const what = [
        to === undefined ? "" : `to ${to.ip}`,
        protocol === undefined ? "" : `ipproto ${protocol}`,
        port === undefined ? "" : `dport ${port}`,
        `lookup 100 priority ${this.#lastRule}`,
      ].join(" ");
      const name = this.#names[this.hosts.indexOf(from)] ?? "";
      rules.set(name, [...(rules.get(name) ?? []), what]);
    }
    const change = (action: "add" | "del"): void => {
      for (const [name, whats] of rules) {
        ip(
          whats.map((what) => `rule ${action} ${what}`),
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
    const others = this.hosts.filter((other) => other !== host);
    return this.lose(
      ...others.flatMap((other) =>
        protocols.flatMap((protocol) => [
          { from: host, to: other, protocol, port },
          { from: other, to: host, protocol, port },
        ]),
      ),
    );
  }

  /** Waits until every host's link-local IPv6 address has passed duplicate address detection. */
  async settled(): Promise<void> {
    for (const name of this.#names) {
      await timeUntil("the IPv6 address is ready", () => {
        const shown = ip(["addr show dev eth0 scope link"], name);
        return shown.includes("fe80:") && !shown.includes("tentative");
      });
    }
  }

  remove(): void {
    // Deleting a namespace also deletes its veth pairs.
    for (const name of [...this.#names, this.#switch]) spawnSync("ip", ["netns", "del", name]);
  }

  #wire(): void {
    ip([this.#switch, ...this.#names].map((name) => `netns add ${name}`));
    const own = this.#ownCable;
    ip([
      ...this.#names.flatMap((name, index) => [
        `link add eth0 netns ${name} type veth peer name port${index} netns ${this.#switch}`,
        `link add sink netns ${name} type veth peer name sink${index} netns ${this.#switch}`,
      ]),
      ...(own === undefined
        ? []
        : [
            `link add ${own} type veth peer name test netns ${this.#switch}`,
            `addr add ${this.ip}/24 dev ${own}`,
            `link set ${own} up`,
          ]),
    ]);
    ip(
      [
        "link add br0 type bridge mcast_snooping 0 forward_delay 0",
        "link set br0 up",
        ...this.#names.flatMap((_, index) => [
          `link set port${index} master br0 up`,
          `link set sink${index} up`,
        ]),
        ...(own === undefined ? [] : ["link set test master br0 up"]),
      ],
      this.#switch,
    );
    for (const [index, name] of this.#names.entries()) {
      ip(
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

/** Runs `ip` commands as a batch, optionally in a namespace, and returns their output. */
function ip(commands: readonly string[], name?: string): string {
  const within = name === undefined ? [] : ["-n", name];
  const input = `${commands.join("\n")}\n`;
  const { status, stderr, stdout } = spawnSync("ip", [...within, "-batch", "-"], {
    input,
    encoding: "utf8",
  });
  if (status !== 0) throw new Error(`ip ${within.join(" ")}: ${stderr}\n${input}`);
  return stdout;
}
