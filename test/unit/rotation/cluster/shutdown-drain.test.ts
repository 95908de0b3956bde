import { describe, expect, test } from "vitest";
import { waitForShutdownDrain } from "../../../../src/rotation/cluster/shutdown-drain.ts";
import type { SimProcess } from "../../../../src/sim/engine/sim-process.ts";
import { DrainSimulation } from "../../../support/lb/drain-simulation.ts";
import { sampleSize } from "../../../support/seeds.ts";

const listSeeds = (count: number): number[] =>
  Array.from({ length: count }, (_, index) => index + 1);

describe("the route of each query", () => {
  // One balancer always responds. `replies` lists what the other sends for each query.
  test.for([
    { replies: "response response response", routes: "direct direct direct" },
    { replies: "ack ack ack", routes: "direct direct direct" },
    { replies: "none response response response", routes: "direct both direct direct" },
    { replies: "none none response response", routes: "direct both direct direct" },
    { replies: "none response none response response", routes: "direct both direct both both" },
    { replies: "none ack ack none ack ack", routes: "direct both direct direct both direct" },
    { replies: "none response", memberCount: 19, routes: "gossip gossip" },
    { replies: "none response", timeout: 4_999, routes: "gossip gossip" },
  ])(
    "is $routes if the replies are $replies",
    async ({ memberCount = 20, replies, routes, timeout = 5_000 }) => {
      const script = replies.split(" ");
      const taken: string[] = [];
      const balancers = ["lb1", "lb2"].map((name) => ({
        name,
        tags: new Map([["balancer", "edge"]]),
      }));
      const payload = Buffer.from('{"balancer":"edge","node":"web","state":"serving","inUse":0}');
      await waitForShutdownDrain(
        { node: "web", target: "out", timeout, closeTimeout: 0 },
        {
          memberCount,
          now: () => 0,
          sleep: async () => {},
          balancers: () => (script.length > 0 ? balancers : []),
          async query({ direct, requestAck }, onResponse) {
            if (direct === undefined) taken.push("gossip");
            else taken.push(direct.isAlsoGossiped ? "both" : "direct");
            const reply = script.shift();
            onResponse({ from: "lb1", payload });
            if (reply === "ack" && requestAck) onResponse({ from: "lb2" });
            if (reply === "response") onResponse({ from: "lb2", payload });
          },
        },
      );
      expect(taken.join(" ")).toBe(routes);
    },
  );
});

describe.for(listSeeds(sampleSize(12)))("12 of 24 members stop together (seed %i)", (seed) => {
  test("confirms all drains within 2 s, and no query reaches a bystander", async () => {
    const site = new DrainSimulation({ seed, size: 24 });
    const outcomes = await site.shutDown(site.servers.slice(0, 12));
    expect(outcomes.filter(({ isConfirmed, took }) => isConfirmed && took < 2_000)).toHaveLength(
      12,
    );
    expect(site.bystander.serf.counters.queries).toBe(0);
  });

  test("confirms all drains with 5% packet loss", async () => {
    const site = new DrainSimulation({ seed, size: 24, loss: 0.05 });
    const outcomes = await site.shutDown(site.servers.slice(0, 12));
    expect(outcomes.filter(({ isConfirmed }) => isConfirmed)).toHaveLength(12);
  });
});

describe.for(listSeeds(sampleSize(3)))("a cluster of 20 (seed %i)", (seed) => {
  const endless = Number.POSITIVE_INFINITY;

  /** Restarts a balancer with the servers' current query time in its snapshot, as Serf records it. */
  function restartBalancer({ bystander, servers, world }: DrainSimulation): void {
    const node = world.node(0);
    const ltime = bystander.serf.stats().queryTime;
    node.disk.append(world.now, { kind: "query-clock", ltime });
    world.crash(node);
    const config = { tags: new Map([["balancer", "edge"]]) };
    world.start(node, { snapshot: true, config }).join([bystander]);
    world.run(500);
    expect(servers[0]?.serf.stats().queryTime).toBe(ltime);
  }

  function blockUdp({ servers, world }: DrainSimulation): void {
    const from = servers.slice(0, 1).map(({ node }) => node);
    world.network.injectFault(world.now, {
      kind: "filter",
      protocol: "udp",
      from,
      to: [0],
      both: false,
    });
  }

  test("loses one second if a balancer ignores the first query because of its snapshot", async () => {
    const site = new DrainSimulation({ seed, requestTime: 0 });
    restartBalancer(site);
    const [outcome] = await site.shutDown(site.servers.slice(0, 1));
    expect(outcome?.isConfirmed).toBe(true);
    expect(outcome?.took).toBeGreaterThanOrEqual(1_000);
    expect(outcome?.took).toBeLessThan(1_100);
  });

  test.for([
    { obstacle: "a snapshot", faults: [restartBalancer], count: 1 },
    { obstacle: "a firewall", faults: [blockUdp], count: 1 },
    { obstacle: "both, among five drains", faults: [restartBalancer, blockUdp], count: 5 },
  ])(
    "delivers the deadline for an endless request despite $obstacle",
    async ({ count, faults }) => {
      const site = new DrainSimulation({ seed, requestTime: endless });
      for (const inject of faults) inject(site);
      const outcomes = await site.shutDown(site.servers.slice(0, count), 5_000);
      expect(outcomes.filter(({ isConfirmed }) => isConfirmed)).toHaveLength(count);
    },
  );

  test("confirms a drain of one second despite a firewall", async () => {
    const site = new DrainSimulation({ seed, requestTime: 0 });
    blockUdp(site);
    expect(await site.shutDown(site.servers.slice(0, 1), 1_000)).toMatchObject([
      { isConfirmed: true },
    ]);
  });

  test("drains a balancer that also serves, without gossip", async () => {
    const site = new DrainSimulation({ seed });
    expect(await site.shutDown(site.balancers.slice(0, 1))).toMatchObject([{ isConfirmed: true }]);
    expect(site.bystander.serf.counters.queries).toBe(0);
  });

  test("lets neither a poll nor the deadline overtake the server's state tag", async () => {
    const site = new DrainSimulation({ seed });
    const { world } = site;
    const server = site.servers[0] as SimProcess;
    site.setTag(server, "state", "starting");
    world.run(10_000);
    const to = world.nodes.map(({ index }) => index);
    const delay = { kind: "delay", extra: 300, from: [server.node], to, both: false } as const;
    world.network.injectFault(world.now, delay);
    site.setTag(server, "state", "ready");
    site.setTag(server, "state", "draining");
    world.run(1);
    world.network.clearFault(delay);
    expect(await site.shutDown([server])).toMatchObject([{ isConfirmed: true }]);
    expect(new Set(site.seenStates)).toEqual(new Set(["draining"]));
  });
});
