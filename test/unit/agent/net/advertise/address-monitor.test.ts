import { describe, expect, test } from "vitest";
import {
  AddressMonitor,
  type AddressMonitorDeps,
} from "../../../../../src/agent/net/advertise/address-monitor.ts";
import { type Address, formatAddress, formatIp } from "../../../../../src/base/cluster/address.ts";
import { parseIpRange } from "../../../../../src/base/cluster/ip-ranges.ts";
import { balancerTagName, type Member } from "../../../../../src/base/cluster/member.ts";
import { OperatorError } from "../../../../../src/base/errors.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";
import { address } from "../../../../support/cluster/swim-host.ts";
import { createMember } from "../../../../support/members.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";

interface Host {
  /** The initial address, by default 10.0.0.1:7946. */
  readonly advertised?: string;
  /** The host's addresses. The first is the default source address. */
  readonly addresses: readonly string[];
  /** The prefix lengths that differ from 24. */
  readonly prefixes?: Readonly<Record<string, number>>;
  /** The interfaces of the addresses. Any other address has an interface of its own. */
  readonly interfaces?: Readonly<Record<string, string>>;
  /** Overrides the source address of all routes. */
  readonly source?: string;
  /** The source addresses of the routes to specific destinations. */
  readonly routes?: Readonly<Record<string, string>>;
  /** The destinations that accept connections. */
  readonly reachable?: readonly string[];
  /** The local addresses at which the acks of each destination arrive. */
  readonly acks?: Readonly<Record<string, readonly string[]>>;
  /** Overrides the source address of those acks. */
  readonly ackSource?: string;
  readonly peers?: Readonly<Record<string, Member["status"]>>;
  /** The peer that is a load balancer. */
  readonly balancer?: string;
  readonly seeds?: readonly string[];
  readonly plan?: Partial<AddressMonitorDeps["plan"]>;
}

/** An address monitor on a fake host. */
class Harness {
  readonly log = new RecordedLog();
  readonly advertised: string[] = [];
  readonly rebound: string[] = [];
  readonly lost: string[] = [];
  readonly monitor: AddressMonitor;
  host: Host;
  awareness = 0;
  listings = 0;
  probes = 0;
  timersStarted = 0;
  #now = 0;
  #self: Member;
  #run: () => void = () => {};

  constructor(host: Host) {
    this.host = host;
    this.#self = member("self", host.advertised ?? "10.0.0.1:7946", "alive");
    const record = (list: string[], ...addresses: Address[]): void => {
      list.push(addresses.map(formatAddress).join(" "));
    };
    const self = (): Member => this.#self;
    this.monitor = new AddressMonitor({
      log: this.log,
      plan: { boundInterface: undefined, autoSelectsAddress: true, ...host.plan },
      bound: address("10.0.0.1:7946"),
      seeds: host.seeds ?? [],
      serf: {
        get local() {
          return self();
        },
        health: () => ({ isolated: false, awareness: this.awareness }),
        member: (name) => member(name, name, "alive"),
        members: () => [
          this.#self,
          ...Object.entries(this.host.peers ?? {}).map(([at, status]) => ({
            ...member(at, at, status),
            tags: new Map(at === this.host.balancer ? [[balancerTagName, "1"]] : []),
          })),
        ],
      },
      probe: async ({ replyTo, target }) => {
        this.probes += 1;
        const { acks, ackSource = formatAddress(target) } = this.host;
        const isAcked = acks?.[formatAddress(target)]?.includes(formatIp(replyTo.ip));
        return isAcked ? address(ackSource) : undefined;
      },
      move: (to, contacts) => {
        record(this.advertised, to, ...contacts);
        this.#self = { ...this.#self, address: to };
      },
      listen: async (to) => record(this.rebound, to),
      history: {
        record: (event) => {
          if (event.kind === "strayed") this.lost.push(`${event.held} ${event.seen}`);
        },
      },
      routes: {
        now: () => this.#now,
        wait: async () => {},
        hostAddresses: () => {
          this.listings += 1;
          return this.host.addresses.map(parseTestIp);
        },
        hostSubnets: () =>
          this.host.addresses.map((ip) => ({
            ...parseIpRange(`${ip}/${this.host.prefixes?.[ip] ?? 24}`),
            interfaceName: this.host.interfaces?.[ip] ?? ip,
            isLoopback: false,
          })),
        resolveSeeds: async (seeds) => seeds.map(address),
        getSourceAddress: async (to) => {
          const { addresses, routes, source } = this.host;
          const ip = routes?.[formatAddress(to)] ?? source ?? addresses[0];
          return ip === undefined ? undefined : parseTestIp(ip);
        },
        canConnect: async (to) => this.host.reachable?.includes(formatAddress(to)) === true,
      },
      schedule: (delay, run) => {
        this.timersStarted += 1;
        this.#run = () => {
          this.#now += delay;
          run();
        };
        return () => {
          this.#run = () => {};
        };
      },
    });
    this.monitor.start();
  }

  /** Lets 1.6 s pass `times` times, in each of which a peer sends an ack. */
  async pollDespiteAcks(peer: string, times: number): Promise<void> {
    for (let time = 0; time < times; time += 1) {
      const { timersStarted } = this;
      this.monitor.onAck(peer);
      const isPostponed = this.timersStarted > timersStarted;
      if (isPostponed) this.#now += 1_600;
      else await this.poll();
    }
  }

  async poll(times = 1): Promise<void> {
    for (let time = 0; time < times; time += 1) {
      this.#run();
      await settle();
    }
  }
}

/** The fakes resolve within one event loop iteration. */
const settle = () => new Promise((resolve) => setImmediate(resolve));

function member(name: string, at: string, status: Member["status"]): Member {
  return { ...createMember(name, { status }), address: address(at) };
}

test("advertises the host's new address when an automatically chosen one is lost", async () => {
  const peers = { "10.0.0.5:7946": "failed" } as const;
  const harness = new Harness({ addresses: ["10.0.0.1"], peers });
  await harness.poll(30);
  harness.host = { addresses: [], peers };
  await harness.poll(3);
  expect(harness.advertised).toEqual([]);
  harness.host = { addresses: ["10.0.0.9"], peers };
  await harness.poll(3);
  expect(harness.advertised).toEqual(["10.0.0.9:7946"]);
  expect(harness.monitor.advertised.ip).toHaveLength(16);
  expect(harness.log.messagesAt("info")).toEqual([
    "Host address changed from 10.0.0.1:7946 to 10.0.0.9:7946; advertising the new address",
  ]);
});

test("keeps the advertise address when the host gains another address while a peer is alive", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"], peers: { "10.0.0.5:7946": "alive" } });
  harness.host = { ...harness.host, addresses: ["10.9.0.1", "10.0.0.1"] };
  await harness.poll(30);
  expect(harness.advertised).toEqual([]);
});

test("advertises the source address of the route to the seeds while no peer is alive", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"], seeds: ["10.9.0.5:7946"] });
  harness.host = { ...harness.host, addresses: ["10.9.0.1", "10.0.0.1"] };
  await harness.poll(10);
  expect(harness.advertised).toEqual(["10.9.0.1:7946"]);
});

test("rebinds when the configured interface gets a new address", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"], plan: { boundInterface: "lo" } });
  await harness.poll();
  harness.host = { addresses: ["127.0.0.1"] };
  await harness.poll(2);
  expect(harness.rebound).toEqual(["127.0.0.1:7946"]);
  expect(formatIp(harness.monitor.bound.ip)).toBe("127.0.0.1");
  expect(harness.advertised).toEqual(["127.0.0.1:7946"]);
});

test("keeps an explicit address and warns once when the host loses it", async () => {
  const peers = { "10.0.0.5:7946": "alive" } as const;
  const harness = new Harness({
    addresses: ["10.0.0.1"],
    peers,
    plan: { autoSelectsAddress: false },
  });
  harness.host = { addresses: ["10.0.0.9"], peers };
  await harness.poll(30);
  expect([harness.advertised, harness.lost]).toEqual([[], ["10.0.0.1:7946 10.0.0.9:7946"]]);
  expect(harness.log.messagesAt("warn")).toHaveLength(1);
  expect(formatAddress(harness.monitor.advertised)).toBe("10.0.0.1:7946");
});

test("does not report an address as lost while its link is down", async () => {
  const peers = { "10.0.0.5:7946": "alive" } as const;
  const harness = new Harness({
    addresses: ["10.0.0.1"],
    peers,
    plan: { autoSelectsAddress: false },
  });
  harness.host = { addresses: [], source: "10.0.0.1", peers };
  await harness.poll(3);
  harness.host = { addresses: ["10.0.0.1"], peers };
  await harness.poll(3);
  expect(harness.lost).toEqual([]);
  harness.host = { addresses: ["10.0.0.9"], peers };
  await harness.poll(3);
  expect(harness.lost).toEqual(["10.0.0.1:7946 10.0.0.9:7946"]);
});

test("does not warn about losing a NAT advertise address that the host never had", async () => {
  const harness = new Harness({ addresses: ["172.17.0.2"], plan: { autoSelectsAddress: false } });
  await harness.poll(30);
  expect([harness.advertised, harness.lost]).toEqual([[], []]);
});

test("keeps polling when the host's addresses cannot be read", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"] });
  const unreadable: Host = {
    get addresses(): never {
      throw new OperatorError("cannot list this host's network addresses");
    },
  };
  harness.host = unreadable;
  await harness.poll(2);
  harness.host = { addresses: ["10.0.0.9"] };
  await harness.poll();
  expect(harness.advertised).toEqual(["10.0.0.9:7946"]);
});

test("postpones the poll on each ack, unless the local health is degraded or it has stopped", () => {
  const harness = new Harness({ addresses: ["10.0.0.1"] });
  harness.monitor.onAck("10.0.0.5:7946");
  expect(harness.timersStarted).toBe(2);
  harness.awareness = 1;
  harness.monitor.onAck("10.0.0.5:7946");
  harness.awareness = 0;
  harness.monitor.stop();
  harness.monitor.onAck("10.0.0.5:7946");
  expect(harness.timersStarted).toBe(2);
});

test("has a successor and ignores acks only until a lost address returns", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"], plan: { autoSelectsAddress: false } });
  const observe = async (hostIp: string) => {
    harness.host = { addresses: [hostIp] };
    await harness.poll();
    harness.timersStarted = 0;
    harness.monitor.onAck("10.0.0.5:7946");
    return [harness.monitor.successor, harness.timersStarted];
  };
  expect(await observe("10.0.0.9")).toEqual([address("10.0.0.9:7946"), 0]);
  expect(await observe("10.0.0.1")).toEqual([undefined, 1]);
  expect(await observe("10.0.0.8")).toEqual([address("10.0.0.8:7946"), 0]);
});

test("starts no timer and advertises nothing after a poll during which it was stopped", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"] });
  harness.host = { addresses: ["10.0.0.9"] };
  const polled = harness.poll();
  harness.monitor.onAck("10.0.0.5:7946");
  harness.monitor.stop();
  await polled;
  expect([harness.advertised, harness.timersStarted]).toEqual([[], 1]);
});

test("lists the interfaces only when the route's source address changes", async () => {
  const harness = new Harness({ addresses: ["10.0.0.1"] });
  await harness.poll();
  harness.listings = 0;
  await harness.poll(50);
  expect(harness.listings).toBe(0);
  harness.host = { addresses: ["10.0.0.9"] };
  await harness.poll();
  expect(harness.advertised).toEqual(["10.0.0.9:7946"]);
});

test("notices the loss of a secondary address, which no route uses as its source", async () => {
  const host = {
    peers: { "10.0.0.5:7946": "alive" },
    plan: { autoSelectsAddress: false },
  } as const;
  const harness = new Harness({ ...host, addresses: ["10.0.0.2", "10.0.0.1"] });
  await harness.poll();
  harness.host = { ...host, addresses: ["10.0.0.2"] };
  await harness.poll(10);
  expect(harness.lost).toEqual(["10.0.0.1:7946 10.0.0.2:7946"]);
});

describe("a host with a private network and an uplink", () => {
  const peer = "10.0.0.5:7946";
  const uplink = "203.0.113.2";
  const linkUp: Host = { addresses: ["10.0.0.1", uplink], peers: { [peer]: "alive" } };
  const linkDown: Host = { ...linkUp, addresses: [uplink] };

  test.for<[string, Host]>([
    ["address", linkDown],
    ["route", { ...linkUp, source: uplink }],
  ])(
    "keeps its address while the private %s is gone and no peer is reachable",
    async ([, host]) => {
      const harness = new Harness(linkUp);
      harness.host = { ...host, peers: { [peer]: "failed" } };
      await harness.poll(75);
      expect(harness.advertised).toEqual([]);
    },
  );

  test("keeps its address during short outages, even if the uplink leads to the peers", async () => {
    const harness = new Harness(linkUp);
    for (let outage = 0; outage < 3; outage += 1) {
      harness.host = { ...linkDown, reachable: [peer] };
      await harness.poll(4);
      harness.host = linkUp;
      await harness.poll();
    }
    expect(harness.advertised).toEqual([]);
  });

  test("moves to an uplink that leads to the peers, and returns although acks arrive", async () => {
    const harness = new Harness(linkUp);
    harness.host = { ...linkDown, reachable: [peer] };
    await harness.poll(5);
    harness.timersStarted = 0;
    harness.monitor.onAck("10.0.0.5:7946");
    expect(harness.timersStarted).toBe(0);
    harness.host = linkUp;
    await harness.poll();
    expect(harness.advertised).toEqual([`${uplink}:7946`, "10.0.0.1:7946"]);
  });

  test.for([
    ["another host", "203.0.113.9:7946", [`${uplink}:7946`]],
    ["this host", `${uplink}:7946`, []],
  ] as const)(
    "follows only a seed on another host to the uplink (seed: %s)",
    async ([, seed, moves]) => {
      const harness = new Harness({ ...linkUp, seeds: [seed] });
      harness.host = { ...linkDown, reachable: [seed] };
      await harness.poll(5);
      expect(harness.advertised).toEqual(moves);
    },
  );

  test("follows a new private address at once", async () => {
    const harness = new Harness(linkUp);
    harness.host = linkDown;
    await harness.poll();
    harness.host = { ...linkUp, addresses: ["10.0.0.9", uplink] };
    await harness.poll();
    expect(harness.advertised).toEqual(["10.0.0.9:7946"]);
  });

  test("returns from an uplink that appeared after the start, and then stays", async () => {
    const harness = new Harness({ ...linkUp, addresses: ["10.0.0.1"] });
    for (const host of [linkDown, linkUp, linkDown, linkUp]) {
      harness.host = host;
      await harness.poll();
    }
    expect(harness.advertised).toEqual([`${uplink}:7946`, "10.0.0.1:7946"]);
  });

  test("does not return to a former address that the route to the peers does not use", async () => {
    const harness = new Harness(linkUp);
    harness.host = { ...linkUp, addresses: ["10.9.0.9"] };
    await harness.poll();
    harness.host = { ...linkUp, addresses: ["10.9.0.9", "10.0.0.1"] };
    await harness.poll(30);
    expect(harness.advertised).toEqual(["10.9.0.9:7946"]);
  });

  test("does not oscillate while peers on both networks are reachable in turn", async () => {
    const outsider = "203.0.113.5:7946";
    const both = {
      peers: { [peer]: "alive", [outsider]: "alive" },
      routes: { [outsider]: uplink },
    } as const;
    const harness = new Harness({ ...linkUp, ...both });
    harness.host = { ...linkDown, ...both, reachable: [outsider] };
    await harness.poll(5);
    for (const reachable of [peer, outsider, peer, outsider]) {
      harness.host = { ...linkUp, ...both, reachable: [reachable] };
      await harness.poll(20);
    }
    expect(harness.advertised).toEqual([`${uplink}:7946`, "10.0.0.1:7946"]);
  });
});

test("moves at once to a second interface in the same subnet, and stays while that works", async () => {
  const both: Host = { addresses: ["10.0.0.1", "10.0.0.2"], peers: { "10.0.0.5:7946": "alive" } };
  const harness = new Harness(both);
  harness.host = { ...both, addresses: ["10.0.0.2"] };
  await harness.poll();
  harness.host = both;
  await harness.poll(30);
  expect(harness.advertised).toEqual(["10.0.0.2:7946"]);
  harness.host = { ...both, addresses: ["10.0.0.1"], routes: { "10.0.0.2:7946": "0.0.0.0" } };
  await harness.poll();
  expect(harness.advertised).toEqual(["10.0.0.2:7946", "10.0.0.1:7946"]);
});

test.for(["10.0.0.1", "10.5.0.2"])(
  "keeps its address during an outage if only the subnet of %s contains both addresses",
  async (wide) => {
    const host = { prefixes: { [wide]: 8 }, peers: { "10.0.0.5:7946": "alive" } } as const;
    const harness = new Harness({ ...host, addresses: ["10.0.0.1", "10.5.0.2"] });
    harness.host = { ...host, addresses: ["10.5.0.2"] };
    await harness.poll(30);
    expect(harness.advertised).toEqual([]);
  },
);

describe("an address that the host receives after the start", () => {
  const [guess, other, late] = ["10.0.0.1", "10.9.0.1", "192.0.2.100"];
  const target = `${late}:7946`;

  /** Adds the late address to an interface. The agent then reaches itself there. */
  function receiveAddress(interfaceName: string, host: Partial<Host>): Harness {
    const harness = new Harness({ addresses: [guess, other], ...host });
    harness.host = {
      ...harness.host,
      addresses: [guess, other, late],
      interfaces: { [guess]: "eth0", [other]: "eth1", [late]: interfaceName },
      prefixes: { [late]: 32 },
      routes: { [target]: late },
      reachable: [target],
      acks: { [target]: [late] },
    };
    return harness;
  }

  describe.for([
    ["beside the guess", "eth0", []],
    ["beside another address", "eth1", [`${other}:7946`]],
    ["alone on its interface", "eth2", [target]],
  ] as const)("%s", ([, interfaceName, moves]) => {
    test.for([
      ["a seed", [target]],
      ["the target of a join", []],
    ] as const)("selects the interface's primary address as %s", async ([, seeds]) => {
      const harness = receiveAddress(interfaceName, { seeds });
      await harness.monitor.prepareJoin([address(target)]);
      expect([harness.advertised, harness.probes]).toEqual([moves, 0]);
    });

    test("selects the interface's primary address in a poll", async () => {
      const harness = receiveAddress(interfaceName, { seeds: [target] });
      await harness.poll(30);
      expect(harness.advertised).toEqual(moves);
    });
  });

  test("is not advertised if it is the virtual IP of a peer that has failed", async () => {
    const harness = receiveAddress("eth0", { peers: { [target]: "failed" } });
    await harness.poll(30);
    expect(harness.advertised).toEqual([]);
  });

  test.for([
    [`${late}:7947`, [target]],
    ["10.0.0.2:7946", []],
  ] as const)(
    "as a seed, after an ack from a peer at %s, causes the moves %j",
    async ([at, moves]) => {
      const harness = receiveAddress("eth2", { seeds: [target], peers: { [at]: "alive" } });
      harness.monitor.onAck(at);
      await harness.monitor.prepareJoin([address(target)]);
      expect(harness.advertised).toEqual(moves);
    },
  );

  test("is not verified by the agent's own acks", async () => {
    const harness = receiveAddress("eth0", {});
    harness.monitor.onContact(address(target));
    await settle();
    expect(harness.advertised).toEqual([]);
  });
});

describe("a guessed address on a host with two networks", () => {
  const [guess, other, peer] = ["10.0.0.1", "10.9.0.1", "10.9.0.5:7946"];
  const alone: Host = {
    addresses: [guess, other],
    routes: { [peer]: other },
    reachable: [peer],
    acks: { [peer]: [other] },
  };
  const joined: Host = { ...alone, peers: { [peer]: "alive" } };
  const bothWork = { acks: { [peer]: [guess, other] } };

  async function contact(harness) {
    harness.monitor.onContact(address(peer));
    await settle();
    return harness.advertised;
  }

  test.for([
    ["follows the route to a late seed", { ...alone, ...bothWork, seeds: [peer] }, 1],
    ["is replaced if the target cannot reach it", alone, 1],
    ["stays if the target reaches it", { ...alone, ...bothWork }, 0],
    ["ignores a late seed once a peer knows it", { ...joined, ...bothWork, seeds: [peer] }, 0],
  ])("before a join, %s", async ([, host, moves]) => {
    const harness = new Harness(host);
    await harness.monitor.prepareJoin([address(peer)]);
    expect(harness.advertised).toEqual(Array(moves).fill(`${other}:7946`));
  });

  test("is corrected towards the contact, and does not return when all peers have left", async () => {
    const harness = new Harness(joined);
    await contact(harness);
    harness.host = alone;
    await harness.poll(130);
    expect(harness.advertised).toEqual([`${other}:7946 ${peer}`]);
    expect(harness.log.messagesAt("warn")).toEqual([expect.stringContaining("-advertise")]);
  });

  test.for([
    ["another host", "10.0.0.5:7946", 0],
    ["this host", `${guess}:7947`, 1],
  ])("is confirmed only by an ack from another host (sender: %s)", async ([, sender, moves]) => {
    const harness = new Harness(joined);
    harness.monitor.onAck(sender);
    expect(await contact(harness)).toHaveLength(moves);
  });

  test("returns if its network comes up in the first minute", async () => {
    const harness = new Harness(joined);
    await contact(harness);
    await harness.pollDespiteAcks(peer, 15);
    harness.host = { ...joined, ...bothWork };
    await harness.pollDespiteAcks(peer, 60);
    expect(harness.advertised).toEqual([`${other}:7946 ${peer}`, `${guess}:7946 ${peer}`]);
    expect(harness.log.messagesAt("warn")).toHaveLength(1);
  });

  test("does not return if its network comes up after the first minute", async () => {
    const harness = new Harness(joined);
    await contact(harness);
    await harness.poll(38);
    harness.host = { ...joined, ...bothWork };
    await harness.poll(60);
    expect(harness.advertised).toEqual([`${other}:7946 ${peer}`]);
  });

  test("does not return while only some members reach it", async () => {
    const neighbour = "10.0.0.5:7946";
    const harness = new Harness(joined);
    await contact(harness);
    const acks = { ...joined.acks, [neighbour]: [guess] };
    harness.host = { ...joined, acks, peers: { [neighbour]: "alive" } };
    await harness.poll(30);
    expect(harness.advertised).toHaveLength(1);
  });

  test("returns once if the first contact has gone and another reaches only the guess", async () => {
    const balancer = "10.0.0.5:7946";
    const harness = new Harness(alone);
    await contact(harness);
    harness.host = { ...alone, acks: { [balancer]: [guess] } };
    harness.monitor.onContact(address(balancer));
    await settle();
    harness.host = alone;
    expect(await contact(harness)).toEqual([`${other}:7946`, `${guess}:7946`]);
  });

  test("is also verified with a contact that arrives during the verification", async () => {
    const first = "10.9.0.6:7946";
    const acks = { ...alone.acks, [first]: [guess, other] };
    const harness = new Harness({ ...alone, source: other, acks });
    harness.monitor.onContact(address(first));
    expect(await contact(harness)).toEqual([`${other}:7946`]);
  });

  test("is verified with the balancer, even if more peers precede it than are probed", async () => {
    const webs = Array.from({ length: 12 }, (_, index) => `10.9.0.${10 + index}:7946`);
    const harness = new Harness({
      addresses: [guess, other],
      source: other,
      peers: Object.fromEntries([...webs, peer].map((at) => [at, "alive"])),
      balancer: peer,
      acks: { ...Object.fromEntries(webs.map((at) => [at, [guess, other]])), [peer]: [other] },
    });
    harness.monitor.onUnackedProbe();
    await settle();
    expect(harness.advertised).toEqual([`${other}:7946`]);
  });

  test("is not confirmed by an ack during the verification", async () => {
    const harness = new Harness(joined);
    const moves = contact(harness);
    harness.monitor.onAck("10.0.0.5:7946");
    expect(await moves).toHaveLength(1);
  });

  test("is not confirmed by the agent's own acks", async () => {
    const harness = new Harness({ ...joined, ...bothWork, ackSource: `${guess}:7946` });
    await contact(harness);
    harness.host = joined;
    expect(await contact(harness)).toHaveLength(1);
  });

  test.for([
    ["it is configured", { plan: { autoSelectsAddress: false } }],
    ["it comes from -iface", { plan: { boundInterface: "eth0" } }],
    ["every route uses it", { routes: {} }],
  ])("is neither probed nor changed if %s", async ([, host]) => {
    const harness = new Harness({ ...joined, ...host, seeds: [peer] });
    await harness.monitor.prepareJoin([address(peer)]);
    expect([await contact(harness), harness.probes]).toEqual([[], 0]);
  });

  test("stays while nothing works, and is verified again with backoff", async () => {
    const harness = new Harness({ ...joined, acks: {} });
    const failProbe = () => {
      harness.monitor.onUnackedProbe();
      return settle();
    };
    for (let count = 0; count < 15; count += 1) await failProbe();
    // Each of four verifications probes two addresses six times.
    expect([harness.advertised, harness.probes]).toEqual([[], 48]);
    harness.host = joined;
    await failProbe();
    expect(harness.advertised).toEqual([`${other}:7946`]);
  });
});

describe("an IPv6 address that was chosen before the host had an IPv4 address", () => {
  const [seed4, seed6] = ["10.0.0.5:7946", "[fd00::5]:7946"];
  const early: Host = {
    advertised: "[fd00::1]:7946",
    addresses: ["fd00::1"],
    seeds: [seed6, seed4],
    peers: { [seed6]: "alive" },
    reachable: [seed4, seed6],
  };
  const leased = { addresses: ["fd00::1", "10.0.0.1"], routes: { [seed4]: "10.0.0.1" } };

  test.for([
    { when: "IPv4 arrives in the first minute", polls: 15, moves: ["10.0.0.1:7946"] },
    { when: "IPv4 arrives later", polls: 38, moves: [] },
    { when: "the IPv4 address leads to no seed", later: { routes: {} }, moves: [] },
    { when: "no seed accepts IPv4 connections", later: { reachable: [seed6] }, moves: [] },
    { when: "it was configured", initial: { plan: { autoSelectsAddress: false } }, moves: [] },
  ])("moves to $moves if $when", async ({ initial, later, moves, polls = 0 }) => {
    const harness = new Harness({ ...early, ...initial });
    await harness.pollDespiteAcks(seed6, polls);
    harness.host = { ...early, ...leased, ...later };
    await harness.pollDespiteAcks(seed6, 30);
    await harness.poll(30);
    expect(harness.advertised).toEqual(moves);
  });
});
