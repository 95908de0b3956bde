import { expect, test } from "vitest";
import { SeededRandom } from "../../../../src/base/random.ts";
import {
  defaultNetworkConditions,
  type NetworkConditions,
  type NetworkFault,
  SimulatedNetwork,
} from "../../../../src/sim/engine/network.ts";

function createNetwork(conditions: Partial<NetworkConditions> = {}): SimulatedNetwork {
  return new SimulatedNetwork(new SeededRandom(1, 2), {
    ...defaultNetworkConditions,
    ...conditions,
  });
}

/** Sends 1,000 datagrams, one per millisecond, and returns how many arrive. */
function countArrivals(net: SimulatedNetwork, from: number, to: number, startAt = 0): number {
  let count = 0;
  for (let sent = 0; sent < 1_000; sent += 1) {
    count += net.transmitDatagram(startAt + sent, from, to, 100).length;
  }
  return count;
}

const oneWay = { from: [0], to: [1], both: false };
const bothWays = { from: [0], to: [1], both: true };

test("delays packets by the latency plus at most the jitter", () => {
  const net = createNetwork({ latency: 5, jitter: 10 });
  for (let sent = 0; sent < 100; sent += 1) {
    const [at = 0, ...copies] = net.transmitDatagram(sent, 0, 1, 100);
    expect(copies).toEqual([]);
    expect(at - sent).toBeGreaterThanOrEqual(5);
    expect(at - sent).toBeLessThan(15);
  }
});

test("tail latency delays some packets by up to 50 times the latency", () => {
  const net = createNetwork({ latency: 1, jitter: 0, tail: 0.1 });
  const delays = Array.from({ length: 1_000 }, () => net.transmitDatagram(0, 0, 1, 100)[0] ?? 0);
  expect(delays.filter((delay) => delay > 1).length).toBeGreaterThan(50);
  expect(Math.max(...delays)).toBeGreaterThan(5);
  expect(Math.max(...delays)).toBeLessThanOrEqual(50);
});

test.for<{ label: string; fault: NetworkFault; there: number; back: number; tcp: boolean }>([
  {
    label: "a one-way partition drops packets in one direction",
    fault: { kind: "partition", period: 0, ...oneWay },
    there: 0,
    back: 1_000,
    tcp: false,
  },
  {
    label: "a two-way partition drops packets in both directions",
    fault: { kind: "partition", period: 0, ...bothWays },
    there: 0,
    back: 0,
    tcp: false,
  },
  {
    label: "a flapping partition is active half of the time",
    fault: { kind: "partition", period: 100, ...oneWay },
    there: 500,
    back: 1_000,
    tcp: false,
  },
  {
    label: "a filter stops one protocol",
    fault: { kind: "filter", protocol: "udp", ...oneWay },
    there: 0,
    back: 1_000,
    tcp: true,
  },
  {
    label: "a filter stops the other protocol",
    fault: { kind: "filter", protocol: "tcp", ...oneWay },
    there: 1_000,
    back: 1_000,
    tcp: false,
  },
])("$label", ({ fault, there, back, tcp }) => {
  const net = createNetwork();
  net.injectFault(0, fault);
  expect(countArrivals(net, 0, 1)).toBe(there);
  expect(countArrivals(net, 1, 0)).toBe(back);
  expect(countArrivals(net, 0, 2)).toBe(1_000);
  expect(net.transmitPacket(0, 0, 1, 100) !== undefined).toBe(tcp);
  net.clearFault(fault);
  expect(countArrivals(net, 0, 1)).toBe(1_000);
});

test("injected packet loss applies on top of the network's baseline loss", () => {
  const net = createNetwork({ loss: 0.1 });
  net.injectFault(0, { kind: "loss", rate: 0.4, ...oneWay });
  expect(countArrivals(net, 0, 1) / 1_000).toBeCloseTo(0.5, 1);
  expect(countArrivals(net, 1, 0) / 1_000).toBeCloseTo(0.9, 1);
});

test("a duplication fault delivers some datagrams twice", () => {
  const net = createNetwork();
  net.injectFault(0, { kind: "duplication", rate: 0.3, ...oneWay });
  expect(countArrivals(net, 0, 1) / 1_000).toBeCloseTo(1.3, 1);
});

test("a delay fault shifts all arrivals and a reordering fault shuffles them", () => {
  const net = createNetwork({ latency: 1, jitter: 0 });
  net.injectFault(0, { kind: "delay", extra: 20, ...oneWay });
  expect(net.transmitDatagram(0, 0, 1, 100)).toEqual([21]);
  net.injectFault(0, { kind: "reordering", rate: 1, time: 100, ...oneWay });
  const times = Array.from({ length: 20 }, () => net.transmitDatagram(0, 0, 1, 100)[0] ?? 0);
  expect(times).not.toEqual(times.toSorted((a, b) => a - b));
  expect(Math.max(...times)).toBeLessThan(121);
});

test("a bandwidth limit queues packets and drops them when the queue is full", () => {
  const net = createNetwork({ latency: 0, jitter: 0 });
  net.injectFault(0, { kind: "bandwidth", nodes: [0], perSecond: 10_000 });
  const times = Array.from({ length: 60 }, () => net.transmitDatagram(0, 0, 1, 58).slice());
  expect(times[0]).toEqual([10]);
  expect(times[1]).toEqual([20]);
  expect(times.filter((copies) => copies.length > 0)).toHaveLength(51);
  expect(net.transmitDatagram(0, 1, 0, 58)).toEqual([0]);
  expect(net.transmitDatagram(2_000, 0, 1, 58)).toEqual([2_010]);
});

test("refuses connections only for the nodes in an injected fault, and heal() clears all faults", () => {
  const net = createNetwork({ loss: 1 });
  net.injectFault(0, { kind: "refusal", nodes: [1] });
  expect([net.refusesConnections(0), net.refusesConnections(1)]).toEqual([false, true]);
  net.heal();
  expect(net.refusesConnections(1)).toBe(false);
  expect(countArrivals(net, 0, 1)).toBe(1_000);
});
