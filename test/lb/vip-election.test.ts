import { expect, test } from "vitest";
import { VipGroup } from "./support/vip-group.js";

/** Creates a stable cluster in which lb1 holds the virtual IP. */
async function settled(balancers = 2, witnesses = 3): Promise<VipGroup> {
  const group = new VipGroup(balancers, witnesses);
  await group.advance(10_000);
  expect(group.holders).toBe("lb1");
  expect(group.serves).toBe(true);
  return group;
}

test("the first balancer by name takes a vacant address and keeps it", async () => {
  const group = new VipGroup(3, 2);
  const took = await group.until("a member has it", () => group.serves);
  expect(took).toBeLessThan(2_500);
  await group.advance(60_000);
  expect(group.history).toEqual(["lb1"]);
});

test("fails over within a second when the holder crashes, before gossip declares it dead", async () => {
  const group = await settled();
  group.crash("lb1");
  expect(await group.until("the other has it", () => group.serves)).toBeLessThan(1_000);
  expect(group.holders).toBe("lb2");
  expect(group.machine("lb2").moves.at(-1)?.nodes).toEqual(["lb1"]);
});

test("fails over within a second when the holder's proxy dies, and does not fail back", async () => {
  const group = await settled();
  group.machine("lb1").proxyServes = false;
  group.machine("lb1").proxyAnswers = false;
  expect(await group.until("the other has it", () => group.serves)).toBeLessThan(1_000);
  await group.until("the first has let go", () => group.holders === "lb2", 2_000);
  group.machine("lb1").proxyServes = true;
  group.machine("lb1").proxyAnswers = true;
  await group.advance(30_000);
  expect(group.history).toEqual(["lb1", "lb1 lb2", "lb2"]);
});

test("hands over without downtime when the holder cannot query its proxy", async () => {
  const group = await settled();
  group.machine("lb1").proxyAnswers = false;
  expect(await group.downtime(5_000)).toBe(0);
  expect(group.history).toEqual(["lb1", "lb1 lb2", "lb2"]);
});

test("a planned handover overlaps both holders and causes no downtime", async () => {
  const group = await settled();
  for (const [from, to] of [
    ["lb1", "lb2"],
    ["lb2", "lb1"],
    ["lb1", "lb2"],
  ] as const) {
    group.machine(from).virtualIp?.prefer(to);
    expect(group.machine(to).virtualIp?.prefer(to)).toMatch(/^takes /);
    expect(await group.downtime(3_000)).toBe(0);
    expect(group.holders).toBe(to);
    expect(group.machine(from).virtualIp?.status().state).toBe("ready");
  }
  group.crash("lb2");
  expect(await group.until("the other has it", () => group.serves)).toBeLessThan(1_000);
});

test("a handover shortly after another causes no downtime, because the old holder stops announcing", async () => {
  const gaps: Record<number, number> = {};
  for (let pause = 2_000; pause <= 5_000; pause += 100) {
    const group = await settled();
    group.machine("lb2").virtualIp?.prefer("lb2");
    await group.advance(pause);
    group.setTag("lb2", "state", "draining");
    const gap = await group.downtime(3_000);
    if (gap > 0) gaps[pause] = gap;
    expect(group.holders).toBe("lb1");
  }
  expect(gaps).toEqual({});
});

test.for(["draining", "maint", "starting"])(
  "a holder in state %s hands over without downtime, or keeps the address if no peer is eligible",
  async (state) => {
    const group = await settled();
    group.setTag("lb1", "state", state);
    await group.advance(100);
    expect(group.machine("lb2").virtualIp?.isTakingOverFrom("lb1")).toBe(true);
    expect(await group.downtime(5_000)).toBe(0);
    expect(group.holders).toBe("lb2");
    expect(group.machine("lb2").virtualIp?.isTakingOverFrom("lb1")).toBe(false);
    group.setTag("lb2", "state", state);
    expect(await group.downtime(5_000)).toBe(0);
    expect(group.holders).toBe("lb2");
    expect(group.machine("lb1").virtualIp?.isTakingOverFrom("lb2")).toBe(false);
  },
);

test("does not fail over when the holder's agent exits but the address is still served", async () => {
  const group = await settled();
  group.killAgent("lb1");
  expect(await group.downtime(30_000)).toBe(0);
  expect(group.holders).toBe("lb1");
  expect(group.machine("lb2").virtualIp?.status().reason).toBe("lb1 is failed, but it answers");
  group.machine("lb2").missed.clear();
  group.start("lb1");
  await group.advance(10_000);
  expect(group.history).toEqual(["lb1"]);
  expect(group.machine("lb1").virtualIp?.status()).toMatchObject({ state: "holds", holder: "lb1" });
});

test("a partitioned holder releases the address and does not fail back", async () => {
  const group = await settled();
  group.cutOff("lb1");
  expect(await group.until("the majority has it", () => group.serves)).toBeLessThan(1_000);
  await group.until("the holder drops it", () => group.holders === "lb2", 3_000);
  await group.advance(120_000);
  expect(group.machine("lb1").virtualIp?.status()).toMatchObject({ state: "unfit", cutOff: true });
  group.heal();
  await group.advance(60_000);
  expect(group.holders).toBe("lb2");
});

test("a two-node cluster has two holders during a partition and one after it heals", async () => {
  const group = await settled(2, 0);
  group.cutOff("lb2");
  await group.advance(30_000);
  expect(group.holders).toBe("lb1 lb2");
  group.heal();
  expect(await group.downtime(30_000)).toBeLessThan(1_500);
  expect(group.holders).toBe("lb2");
});

test("the address flaps less and less often when only the two balancers cannot reach each other", async () => {
  const group = await settled();
  // Neither suspects the other, because indirect probes through the witnesses succeed.
  group.blind("lb1", "lb2");
  await group.advance(30_000);
  const early = group.history.length;
  expect(await group.downtime(240_000)).toBe(0);
  expect(group.history.length - early).toBeLessThan(2 * 8);
});

test("the next balancer takes over when one cannot add the address, and the error is reported", async () => {
  const group = await settled(3);
  group.machine("lb2").refuses = "Operation not permitted";
  group.crash("lb1");
  expect(await group.until("the third has it", () => group.serves)).toBeLessThan(3_000);
  expect(group.holders).toBe("lb3");
  expect(group.machine("lb2").virtualIp?.status().trouble).toBe("Operation not permitted");
});

test("does not take an address that a host without a claim is serving", async () => {
  const group = new VipGroup(2, 1);
  group.claimForStranger("web1");
  await group.advance(20_000);
  expect(group.holders).toBe("web1");
  expect(group.machine("lb1").virtualIp?.status().reason).toBe("it answers, but no member has it");
});

test.for([2, 3])(
  "exactly one of %i balancers holds the address after each fault in a sequence",
  async (balancers) => {
    const group = await settled(balancers);
    for (let seed = 1; seed <= 12; seed += 1) {
      const from = group.holders;
      if (seed % 3 === 0) {
        group.machine(from).proxyAnswers = false;
        await group.advance(3_000);
        group.machine(from).proxyAnswers = true;
      } else if (seed % 3 === 1) {
        group.cutOff(from);
        await group.advance(5_000);
        group.heal();
      } else {
        group.setTag(from, "state", "draining");
        await group.advance(2_000);
        group.setTag(from, "state", "ready");
      }
      await group.advance(3_000);
      expect(group.holders.split(" ")).toHaveLength(1);
      expect(group.holders).not.toBe(from);
      expect(group.serves).toBe(true);
    }
  },
);

test("publishes no claim after stopping in the middle of a takeover", async () => {
  const group = await settled();
  const { virtualIp } = group.machine("lb2");
  expect(virtualIp?.prefer("lb2")).toBe("takes 192.0.2.100");
  // Simulate an agent that reloads a configuration without a virtual IP.
  const reload = async (): Promise<void> => {
    await virtualIp?.stop();
    group.setTag("lb2", "vip", "");
  };
  await Promise.all([reload(), group.advance(1_000)]);
  expect(group.machine("lb2").tags.get("vip")).toBe("");
});
