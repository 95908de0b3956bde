import { describe, expect, test } from "vitest";
import type { Millis } from "../../../../src/base/units.ts";
import {
  createStableCluster,
  failAfter,
  suspectAfter,
  type VipCluster,
} from "../../../support/lb/vip-cluster.ts";

const never: Millis = Number.POSITIVE_INFINITY;

function timeUntilTakeover(cluster: VipCluster): Promise<Millis> {
  return cluster.until("lb2 has the address", () => cluster.machine("lb2").hasAddress);
}

describe("with the default check_timeout", () => {
  test.for([300, 1_000, 4_900])(
    "a holder that responds after %i ms keeps the virtual IP",
    async (responseTime) => {
      const cluster = await createStableCluster();
      for (const name of ["lb1", "lb2"]) cluster.machine(name).responseTime = responseTime;
      await cluster.advance(60_000);
      expect(cluster.history).toEqual(["lb1"]);
      expect(cluster.machine("lb2").virtualIp?.status().reason).toBe(
        "lb1 holds the virtual IP, which is slow or unreachable from this node",
      );
    },
  );

  test.for([3_000, 6_000, 9_000])(
    "a holder whose accept queue is full keeps the virtual IP if it admits a check every %i ms",
    async (gap) => {
      const cluster = await createStableCluster();
      for (let round = 0; round < 10; round += 1) {
        cluster.machine("lb1").responseTime = never;
        await cluster.advance(gap - 250);
        cluster.machine("lb1").responseTime = 500;
        await cluster.advance(250);
      }
      expect(cluster.history).toEqual(["lb1"]);
    },
  );

  test("a holder whose proxy never responds loses the virtual IP after two checks of 5 s", async () => {
    const cluster = await createStableCluster();
    cluster.machine("lb1").responseTime = never;
    const elapsed = await timeUntilTakeover(cluster);
    expect(elapsed).toBeGreaterThan(10_000);
    expect(elapsed).toBeLessThan(11_000);
  });

  test("a refusal or an error moves the virtual IP within a second, without the holder's help", async () => {
    const cluster = await createStableCluster();
    cluster.machine("lb1").proxyServes = false;
    expect(await timeUntilTakeover(cluster)).toBeLessThan(1_000);
  });

  test("a slow holder keeps the virtual IP while it is suspect, and loses it once it has failed", async () => {
    const cluster = await createStableCluster();
    cluster.machine("lb1").responseTime = 600;
    cluster.killAgent("lb1");
    const elapsed = await timeUntilTakeover(cluster);
    expect(elapsed).toBeGreaterThanOrEqual(failAfter);
    expect(elapsed).toBeLessThan(failAfter + 50);
  });

  test("a suspect holder loses the virtual IP after a second of silence", async () => {
    const cluster = await createStableCluster();
    cluster.killAgent("lb1");
    await cluster.advance(suspectAfter);
    cluster.machine("lb1").responseTime = never;
    const elapsed = await timeUntilTakeover(cluster);
    expect(elapsed).toBeGreaterThan(1_000);
    expect(elapsed).toBeLessThan(1_600);
  });

  test("a suspect holder that refuses connections loses the virtual IP within a second", async () => {
    const cluster = await createStableCluster();
    cluster.killAgent("lb1");
    await cluster.advance(suspectAfter);
    cluster.machine("lb1").proxyServes = false;
    expect(await timeUntilTakeover(cluster)).toBeLessThan(1_000);
  });

  test("a pending check of the holder does not delay the checks of the virtual IP", async () => {
    const cluster = await createStableCluster();
    const reason = () => cluster.machine("lb2").virtualIp?.status().reason;
    cluster.machine("lb1").responseTime = never;
    await cluster.advance(1_000);
    expect(reason()).toMatch(/slow or unreachable/);
    cluster.machine("lb1").responseTime = 2;
    await cluster.advance(300);
    expect(reason()).toBe("lb1 holds the virtual IP");
  });

  test("a standby has at most 20 checks of the holder in flight, and cancels them when it stops", async () => {
    const cluster = await createStableCluster(2, 3, { checkInterval: 50 });
    const { checksInFlight, virtualIp } = cluster.machine("lb2");
    cluster.machine("lb1").responseTime = never;
    await cluster.advance(3_000);
    expect([...checksInFlight].filter(({ ip }) => ip === "192.0.2.1")).toHaveLength(20);
    await virtualIp?.stop();
    await cluster.advance(0);
    expect(checksInFlight.size).toBe(0);
  });

  test("a pending check of a lost holder does not delay the failover from its successor", async () => {
    const cluster = await createStableCluster(3);
    cluster.crash("lb1");
    await timeUntilTakeover(cluster);
    await cluster.advance(1_000);
    cluster.machine("lb2").proxyServes = false;
    expect(
      await cluster.until("lb3 has the address", () => cluster.machine("lb3").hasAddress),
    ).toBeLessThan(1_000);
  });

  test("the failed checks of the previous holder do not count against its successor", async () => {
    const cluster = await createStableCluster(3);
    // The third balancer learns of the takeover before its next check.
    cluster.gossipDelay = 10;
    cluster.machine("lb1").proxyServes = false;
    await cluster.advance(30_000);
    expect(cluster.history).toEqual(["lb1", "lb1 lb2", "lb2"]);
  });
});

describe("with an explicit check_timeout", () => {
  test("a value of 200 ms also applies to the holder's own address", async () => {
    const cluster = await createStableCluster(2, 3, { checkTimeout: 200 });
    cluster.machine("lb1").responseTime = 300;
    expect(await timeUntilTakeover(cluster)).toBeLessThan(1_000);
  });

  test("a hung proxy loses the virtual IP after twice that time", async () => {
    const cluster = await createStableCluster(2, 3, { checkTimeout: 2_000 });
    cluster.machine("lb1").responseTime = never;
    const elapsed = await timeUntilTakeover(cluster);
    expect(elapsed).toBeGreaterThan(4_000);
    expect(elapsed).toBeLessThan(4_600);
  });

  test("a value of 2 s also applies to the virtual IP, so a slow holder that is suspect keeps it", async () => {
    const cluster = await createStableCluster(2, 3, { checkTimeout: 2_000 });
    cluster.machine("lb1").responseTime = 1_500;
    cluster.killAgent("lb1");
    await cluster.advance(30_000);
    expect(cluster.history).toEqual(["lb1"]);
  });
});
