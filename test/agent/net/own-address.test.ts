import { expect, test } from "vitest";
import { AddressMonitor, type AddressMonitorDeps } from "../../../src/agent/net/own-address.js";
import { type Address, formatAddress, formatIp } from "../../../src/base/address.js";
import { OperatorError } from "../../../src/base/errors.js";
import type { Member } from "../../../src/base/member.js";
import { RecordedLog } from "../../support/recorded-log.js";
import { address } from "../../support/swim-host.js";
import { ipOf } from "../loopback-member.js";

interface Host {
  /** The host's addresses. The first is the default source address. */
  readonly has: readonly string[];
  /** Overrides the source address of all routes. */
  readonly source?: string;
  readonly others?: Readonly<Record<string, Member["status"]>>;
  readonly seeds?: readonly string[];
  readonly plan?: Partial<AddressMonitorDeps["plan"]>;
}

/** An address monitor that initially advertises 10.0.0.1, on a fake host. */
class Bench {
  readonly log = new RecordedLog();
  readonly told: string[] = [];
  readonly listened: string[] = [];
  readonly lost: string[] = [];
  readonly own: AddressMonitor;
  host: Host;
  #self: Member;
  #run: () => void = () => {};

  constructor(host: Host) {
    this.host = host;
    this.#self = member("self", "10.0.0.1:7946", "alive");
    const note = (list: string[], ...places: Address[]): void => {
      list.push(places.map(formatAddress).join(" "));
    };
    const self = (): Member => this.#self;
    this.own = new AddressMonitor({
      log: this.log,
      plan: { boundTo: undefined, choosesAddress: true, ...host.plan },
      bound: address("10.0.0.1:7946"),
      seeds: host.seeds ?? [],
      serf: {
        get local() {
          return self();
        },
        members: () => [
          this.#self,
          ...Object.entries(this.host.others ?? {}).map(([at, status]) => member(at, at, status)),
        ],
      },
      move: (to) => {
        note(this.told, to);
        this.#self = { ...this.#self, address: to };
      },
      listen: async (to) => note(this.listened, to),
      history: {
        record: (deed) => {
          if (deed.kind === "strayed") this.lost.push(`${deed.held} ${deed.seen}`);
        },
      },
      routes: {
        now: () => 0,
        wait: async () => {},
        hostAddresses: () => this.host.has.map(ipOf),
        resolveSeeds: async (seeds) => seeds.map(address),
        getSourceAddress: async () =>
          [this.host.source ?? this.host.has[0] ?? []].flat().map(ipOf)[0],
        canConnect: async () => false,
      },
      schedule: (_delay, run) => {
        this.#run = run;
        return () => {
          this.#run = () => {};
        };
      },
    });
    this.own.start();
  }

  async look(times = 1): Promise<void> {
    for (let time = 0; time < times; time += 1) {
      this.#run();
      // The fakes resolve within one event loop iteration.
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
}

function member(name: string, at: string, status: Member["status"]): Member {
  const protocol = { min: 1, max: 5, current: 2 };
  const delegate = { min: 2, max: 5, current: 5 };
  return { name, address: address(at), tags: new Map(), status, protocol, delegate };
}

test("advertises the host's new address when an automatically chosen one is lost", async () => {
  const others = { "10.0.0.5:7946": "failed" } as const;
  const bench = new Bench({ has: ["10.0.0.1"], others });
  await bench.look(30);
  bench.host = { has: [], others };
  await bench.look(3);
  expect(bench.told).toEqual([]);
  bench.host = { has: ["10.0.0.9"], others };
  await bench.look(3);
  expect(bench.told).toEqual(["10.0.0.9:7946"]);
  expect(bench.own.advertised.ip).toHaveLength(16);
  expect(bench.log.at("info")).toEqual([
    "This host's address has changed: the others are told 10.0.0.9:7946, not 10.0.0.1:7946",
  ]);
});

test("ignores an additional host address while a peer is alive", async () => {
  const bench = new Bench({ has: ["10.0.0.1"], others: { "10.0.0.5:7946": "alive" } });
  bench.host = { ...bench.host, has: ["10.9.0.1", "10.0.0.1"] };
  await bench.look(30);
  expect(bench.told).toEqual([]);
});

test("switches to the source address for the seeds while no peer is alive", async () => {
  const bench = new Bench({ has: ["10.0.0.1"], seeds: ["10.9.0.5:7946"] });
  bench.host = { ...bench.host, has: ["10.9.0.1", "10.0.0.1"] };
  await bench.look(10);
  expect(bench.told).toEqual(["10.9.0.1:7946"]);
});

test("rebinds when the configured interface gets a new address", async () => {
  const bench = new Bench({ has: ["10.0.0.1"], plan: { boundTo: "lo" } });
  await bench.look();
  bench.host = { has: ["127.0.0.1"] };
  await bench.look(2);
  expect(bench.listened).toEqual(["127.0.0.1:7946"]);
  expect(formatIp(bench.own.bound.ip)).toBe("127.0.0.1");
  expect(bench.told).toEqual(["127.0.0.1:7946"]);
});

test("keeps an explicit address and warns once when the host loses it", async () => {
  const others = { "10.0.0.5:7946": "alive" } as const;
  const bench = new Bench({ has: ["10.0.0.1"], others, plan: { choosesAddress: false } });
  bench.host = { has: ["10.0.0.9"], others };
  await bench.look(30);
  expect([bench.told, bench.lost]).toEqual([[], ["10.0.0.1:7946 10.0.0.9:7946"]]);
  expect(bench.log.at("warn")).toHaveLength(1);
  expect(formatAddress(bench.own.advertised)).toBe("10.0.0.1:7946");
});

test("does not report an address as lost while its link is down", async () => {
  const others = { "10.0.0.5:7946": "alive" } as const;
  const bench = new Bench({ has: ["10.0.0.1"], others, plan: { choosesAddress: false } });
  bench.host = { has: [], source: "10.0.0.1", others };
  await bench.look(3);
  bench.host = { has: ["10.0.0.1"], others };
  await bench.look(3);
  expect(bench.lost).toEqual([]);
  bench.host = { has: ["10.0.0.9"], others };
  await bench.look(3);
  expect(bench.lost).toEqual(["10.0.0.1:7946 10.0.0.9:7946"]);
});

test("does not report a NAT address that the host never had as lost", async () => {
  const bench = new Bench({ has: ["172.17.0.2"], plan: { choosesAddress: false } });
  await bench.look(30);
  expect([bench.told, bench.lost]).toEqual([[], []]);
});

test("keeps polling when the host's addresses cannot be read", async () => {
  const bench = new Bench({ has: ["10.0.0.1"] });
  const unreadable: Host = {
    get has(): never {
      throw new OperatorError("the addresses of this host cannot be read");
    },
  };
  bench.host = unreadable;
  await bench.look(2);
  bench.host = { has: ["10.0.0.9"] };
  await bench.look();
  expect(bench.told).toEqual(["10.0.0.9:7946"]);
});
