import { expect, test } from "vitest";
import { createStableCluster, suspectAfter, VipCluster } from "../../../support/lb/vip-cluster.ts";

test("the balancer whose name sorts first takes an unclaimed virtual IP and keeps it", async () => {
  const cluster = new VipCluster(3, 2);
  const elapsed = await cluster.until("a member holds the address", () => cluster.isServing);
  expect(elapsed).toBeLessThan(2_500);
  await cluster.advance(60_000);
  expect(cluster.history).toEqual(["lb1"]);
});

test("fails over as soon as gossip suspects a lost holder, before it is declared dead", async () => {
  const cluster = await createStableCluster();
  cluster.crash("lb1");
  expect(
    await cluster.until("the standby holds the address", () => cluster.isServing),
  ).toBeLessThan(suspectAfter + 50);
  expect(cluster.holders).toBe("lb2");
  expect(cluster.machine("lb2").moves.at(-1)?.nodes).toEqual(["lb1"]);
});

test("fails over within a second when the holder's proxy dies, and does not fail back", async () => {
  const cluster = await createStableCluster();
  cluster.machine("lb1").proxyServes = false;
  cluster.machine("lb1").isProxyReachable = false;
  expect(
    await cluster.until("the standby holds the address", () => cluster.isServing),
  ).toBeLessThan(1_000);
  await cluster.until(
    "the first holder has released the address",
    () => cluster.holders === "lb2",
    2_000,
  );
  cluster.machine("lb1").proxyServes = true;
  cluster.machine("lb1").isProxyReachable = true;
  await cluster.advance(30_000);
  expect(cluster.history).toEqual(["lb1", "lb1 lb2", "lb2"]);
});

test("hands over the virtual IP without downtime when the holder cannot query its proxy", async () => {
  const cluster = await createStableCluster();
  cluster.machine("lb1").isProxyReachable = false;
  expect(await cluster.downtime(5_000)).toBe(0);
  expect(cluster.history).toEqual(["lb1", "lb1 lb2", "lb2"]);
});

test("a holder whose link is down releases the virtual IP without waiting for a standby", async () => {
  const cluster = await createStableCluster(1, 0);
  cluster.machine("lb1").isLinkDown = true;
  await cluster.until("the address is released", () => cluster.holders === "", 500);
  await cluster.advance(30_000);
  expect(cluster.history).toEqual(["lb1", ""]);
  cluster.machine("lb1").isLinkDown = false;
  await cluster.until("the address is taken again", () => cluster.isServing, 1_500);
});

test("a planned handover briefly assigns the virtual IP to both balancers and causes no downtime", async () => {
  const cluster = await createStableCluster();
  for (const [from, to] of [
    ["lb1", "lb2"],
    ["lb2", "lb1"],
    ["lb1", "lb2"],
  ] as const) {
    cluster.machine(from).virtualIp?.prefer(to);
    expect(cluster.machine(to).virtualIp?.prefer(to)).toMatch(/^taking over /);
    expect(await cluster.downtime(3_000)).toBe(0);
    expect(cluster.holders).toBe(to);
    expect(cluster.machine(from).virtualIp?.status().state).toBe("ready");
  }
  cluster.crash("lb2");
  expect(
    await cluster.until("the standby holds the address", () => cluster.isServing),
  ).toBeLessThan(suspectAfter + 50);
});

test("two handovers of the virtual IP in quick succession cause no downtime", async () => {
  const gaps: Record<number, number> = {};
  for (let delay = 2_000; delay <= 5_000; delay += 100) {
    const cluster = await createStableCluster();
    cluster.machine("lb2").virtualIp?.prefer("lb2");
    await cluster.advance(delay);
    cluster.setTag("lb2", "state", "draining");
    const gap = await cluster.downtime(3_000);
    if (gap > 0) gaps[delay] = gap;
    expect(cluster.holders).toBe("lb1");
  }
  expect(gaps).toEqual({});
});

test.for(["draining", "maint", "starting"])(
  "a balancer in state %s hands over its virtual IP without downtime, or keeps it if no peer is eligible",
  async (state) => {
    const cluster = await createStableCluster();
    cluster.setTag("lb1", "state", state);
    await cluster.advance(100);
    expect(cluster.machine("lb2").virtualIp?.isTakingOverFrom("lb1")).toBe(true);
    expect(await cluster.downtime(5_000)).toBe(0);
    expect(cluster.holders).toBe("lb2");
    expect(cluster.machine("lb2").virtualIp?.isTakingOverFrom("lb1")).toBe(false);
    cluster.setTag("lb2", "state", state);
    expect(await cluster.downtime(5_000)).toBe(0);
    expect(cluster.holders).toBe("lb2");
    expect(cluster.machine("lb1").virtualIp?.isTakingOverFrom("lb2")).toBe(false);
  },
);

test("does not move the virtual IP when its owner's agent exits but the address still accepts connections", async () => {
  const cluster = await createStableCluster();
  cluster.killAgent("lb1");
  expect(await cluster.downtime(30_000)).toBe(0);
  expect(cluster.holders).toBe("lb1");
  expect(cluster.machine("lb2").virtualIp?.status().reason).toBe(
    "lb1 is failed, but the virtual IP is still responding",
  );
  cluster.machine("lb2").unreachableSince.clear();
  cluster.start("lb1");
  await cluster.advance(10_000);
  expect(cluster.history).toEqual(["lb1"]);
  expect(cluster.machine("lb1").virtualIp?.status()).toMatchObject({
    state: "holds",
    holder: "lb1",
  });
});

test("a partitioned holder releases the virtual IP and does not take it back when the partition heals", async () => {
  const cluster = await createStableCluster();
  cluster.isolate("lb1");
  expect(
    await cluster.until("the majority side holds the address", () => cluster.isServing),
  ).toBeLessThan(suspectAfter + 50);
  await cluster.until(
    "the old holder has released the address",
    () => cluster.holders === "lb2",
    3_000,
  );
  await cluster.advance(120_000);
  expect(cluster.machine("lb1").virtualIp?.status()).toMatchObject({
    state: "unfit",
    cutOff: true,
  });
  cluster.heal();
  await cluster.advance(60_000);
  expect(cluster.holders).toBe("lb2");
});

test.each([1, 2, 3])(
  "%i balancers that see each other keep the virtual IP when all web servers die",
  async (count) => {
    const cluster = await createStableCluster(count, 5);
    for (const n of [1, 2, 3, 4, 5]) cluster.machine(`web${n}`).isAlive = false;
    expect(await cluster.downtime(120_000)).toBe(0);
    expect(cluster.holders).toBe("lb1");
  },
);

test("both nodes of a two-node cluster hold the virtual IP during a partition, and only one after it heals", async () => {
  const cluster = await createStableCluster(2, 0);
  cluster.isolate("lb2");
  await cluster.advance(30_000);
  expect(cluster.holders).toBe("lb1 lb2");
  cluster.heal();
  expect(await cluster.downtime(30_000)).toBeLessThan(1_500);
  expect(cluster.holders).toBe("lb2");
});

test("the virtual IP stays available and moves only a few times when the link between the two balancers is down", async () => {
  const cluster = await createStableCluster();
  // Neither suspects the other, because indirect probes through the witnesses succeed.
  cluster.blockLink("lb1", "lb2");
  expect(await cluster.downtime(270_000)).toBe(0);
  // Each move adds an overlap and the new holder to the history.
  expect(cluster.history.length).toBeLessThanOrEqual(1 + 2 * 12);
});

test("the next balancer takes over when one cannot add the address, and the error is reported", async () => {
  const cluster = await createStableCluster(3);
  cluster.machine("lb2").addError = "Operation not permitted";
  cluster.crash("lb1");
  expect(
    await cluster.until("the third balancer holds the address", () => cluster.isServing),
  ).toBeLessThan(3_000);
  expect(cluster.holders).toBe("lb3");
  expect(cluster.machine("lb2").virtualIp?.status().trouble).toBe("Operation not permitted");
});

test("does not take a virtual IP that is served by a host that has not claimed it", async () => {
  const cluster = new VipCluster(2, 1);
  cluster.assignOutsideElection("web1");
  await cluster.advance(20_000);
  expect(cluster.holders).toBe("web1");
  expect(cluster.machine("lb1").virtualIp?.status().reason).toBe(
    "the virtual IP is in use, but no member has claimed it",
  );
});

test.for([2, 3])(
  "exactly one of %i balancers holds the address after each fault in a sequence",
  async (balancers) => {
    const cluster = await createStableCluster(balancers);
    for (let seed = 1; seed <= 12; seed += 1) {
      const from = cluster.holders;
      if (seed % 3 === 0) {
        cluster.machine(from).isProxyReachable = false;
        await cluster.advance(3_000);
        cluster.machine(from).isProxyReachable = true;
      } else if (seed % 3 === 1) {
        cluster.isolate(from);
        await cluster.advance(5_000);
        cluster.heal();
      } else {
        cluster.setTag(from, "state", "draining");
        await cluster.advance(2_000);
        cluster.setTag(from, "state", "ready");
      }
      await cluster.advance(3_000);
      expect(cluster.holders.split(" ")).toHaveLength(1);
      expect(cluster.holders).not.toBe(from);
      expect(cluster.isServing).toBe(true);
    }
  },
);

test("does not advertise a virtual IP claim if stopped while acquiring the address", async () => {
  const cluster = await createStableCluster();
  const { virtualIp } = cluster.machine("lb2");
  expect(virtualIp?.prefer("lb2")).toBe("taking over 192.0.2.100");
  // Simulate an agent that reloads a configuration without a virtual IP.
  const reload = async (): Promise<void> => {
    await virtualIp?.stop();
    cluster.setTag("lb2", "vip", "");
  };
  await Promise.all([reload(), cluster.advance(1_000)]);
  expect(cluster.machine("lb2").tags.get("vip")).toBe("");
});
