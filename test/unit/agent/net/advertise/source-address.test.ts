import { expect, test } from "vitest";
import {
  findSourceAddressForSeeds,
  type RouteFinder,
  systemRouteFinder,
} from "../../../../../src/agent/net/advertise/source-address.ts";
import { formatIp, parseIp } from "../../../../../src/base/cluster/address.ts";
import type { Bytes } from "../../../../../src/base/units.ts";
import { requireLoopbackRange } from "../../../../support/harness/loopback.ts";

function ip(text: string): Bytes {
  const bytes = parseIp(text);
  if (bytes === undefined) throw new Error(`no address: ${text}`);
  return bytes;
}

interface Topology {
  readonly own: readonly string[];
  /** The addresses that each seed name resolves to, once `knownAfter` has elapsed. */
  readonly names: Readonly<Record<string, readonly string[]>>;
  readonly knownAfter?: number;
  /** Maps each destination to the local source address of its route. */
  readonly routes: Readonly<Record<string, string>>;
  readonly answering?: readonly string[];
}

/** Creates a fake network in virtual time. `tried` lists the addresses that were dialed. */
function createNetwork({ answering = [], knownAfter = 0, names, own, routes }: Topology) {
  let now = 0;
  const tried: string[] = [];
  const finder: RouteFinder = {
    now: () => now,
    wait: async (time) => {
      now += time;
    },
    hostAddresses: () => own.map(ip),
    resolveSeeds: async (seeds) => {
      const found = now < knownAfter ? [] : seeds.flatMap((seed) => names[seed] ?? []);
      return found.map((text) => ({ ip: ip(text), port: 7946 }));
    },
    getSourceAddress: async (to) => {
      const source = routes[formatIp(to.ip)];
      return source === undefined ? undefined : ip(source);
    },
    canConnect: async (to) => {
      tried.push(formatIp(to.ip));
      return answering.includes(formatIp(to.ip));
    },
  };
  return { finder, tried, time: () => now };
}

async function chooseAddress(
  seeds: readonly string[],
  finder: RouteFinder,
): Promise<string | undefined> {
  const found = await findSourceAddressForSeeds(seeds, finder);
  return found === undefined ? undefined : formatIp(found);
}

const multiHomedIps = ["127.0.0.1", "172.18.0.5", "10.0.9.5"];

test("chooses the address on the seed's network without connecting to the seed", async () => {
  const { finder, tried } = createNetwork({
    own: multiHomedIps,
    names: { lb: ["10.0.9.2"] },
    routes: { "10.0.9.2": "10.0.9.5" },
  });
  expect(await chooseAddress(["lb"], finder)).toBe("10.0.9.5");
  expect(tried).toEqual([]);
});

test("chooses no source address when the host has only one routable address or there are no seeds", async () => {
  const topology = { names: { lb: ["10.0.9.2"] }, routes: { "10.0.9.2": "10.0.9.5" } };
  const singleHomed = createNetwork({ ...topology, own: ["127.0.0.1", "fe80::1", "10.0.9.5"] });
  expect(await chooseAddress(["lb"], singleHomed.finder)).toBeUndefined();
  expect(
    await chooseAddress([], createNetwork({ ...topology, own: multiHomedIps }).finder),
  ).toBeUndefined();
});

test("uses the first reachable seed when routes have different source addresses", async () => {
  const topology = {
    own: multiHomedIps,
    names: { lb: ["172.18.0.2", "10.0.9.2"] },
    routes: { "172.18.0.2": "172.18.0.5", "10.0.9.2": "10.0.9.5" },
  };
  const secondReachable = createNetwork({ ...topology, answering: ["10.0.9.2"] });
  expect(await chooseAddress(["lb"], secondReachable.finder)).toBe("10.0.9.5");
  expect(secondReachable.tried).toEqual(["172.18.0.2", "10.0.9.2"]);
  expect(await chooseAddress(["lb"], createNetwork({ ...topology, answering: [] }).finder)).toBe(
    "172.18.0.5",
  );
});

test("prefers IPv4 when a seed has IPv4 and IPv6 addresses", async () => {
  const { finder } = createNetwork({
    own: ["172.18.0.5", "fd00::5"],
    names: { lb: ["fd00::2", "172.18.0.2"] },
    routes: { "172.18.0.2": "172.18.0.5", "fd00::2": "fd00::5" },
  });
  expect(await chooseAddress(["lb"], finder)).toBe("172.18.0.5");
});

test("ignores loopback seeds and seeds without a route", async () => {
  const { finder } = createNetwork({
    own: multiHomedIps,
    names: { here: ["127.0.0.1"], far: ["192.0.2.1"] },
    routes: { "127.0.0.1": "127.0.0.1" },
  });
  expect(await chooseAddress(["here", "far"], finder)).toBeUndefined();
});

test("retries resolving a seed name for up to three seconds", async () => {
  const topology = {
    own: multiHomedIps,
    names: { lb: ["10.0.9.2"] },
    routes: { "10.0.9.2": "10.0.9.5" },
  };
  const soon = createNetwork({ ...topology, knownAfter: 1_500 });
  expect(await chooseAddress(["lb"], soon.finder)).toBe("10.0.9.5");
  expect(soon.time()).toBeGreaterThanOrEqual(1_500);
  const never = createNetwork({ ...topology, names: {} });
  expect(await chooseAddress(["lb"], never.finder)).toBeUndefined();
  expect(never.time()).toBeLessThanOrEqual(3_000);
});

test("does not wait for a seed name to resolve when the host has only one routable address per IP family", async () => {
  const { finder, time } = createNetwork({
    own: ["127.0.0.1", "::1", "fd00::5", "10.0.9.5"],
    names: { lb: ["10.0.9.2"] },
    knownAfter: 1_000,
    routes: { "10.0.9.2": "10.0.9.5" },
  });
  expect(await chooseAddress(["lb"], finder)).toBeUndefined();
  expect(time()).toBe(0);
});

test("looks up routes, reachability and seed addresses on the real system", async () => {
  requireLoopbackRange();
  const source = await systemRouteFinder.getSourceAddress({ ip: ip("127.9.9.9"), port: 7946 });
  expect(source && formatIp(source)).toBe("127.0.0.1");
  const broadcast = { ip: ip("255.255.255.255"), port: 7946 };
  expect(await systemRouteFinder.getSourceAddress(broadcast)).toBeUndefined();
  expect(await systemRouteFinder.canConnect({ ip: ip("127.0.0.1"), port: 1 }, 500)).toBe(false);
  const found = await systemRouteFinder.resolveSeeds(["127.0.0.1", "[::1]:80"], 500);
  expect(found.map(({ port }) => port)).toEqual([7946, 80]);
});
