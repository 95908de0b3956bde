import { readFileSync } from "node:fs";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { defaultWaitTimeout, pause, timeUntil } from "../../support/harness/waiting.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import type { LoadGenerator } from "../support/load-client.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { Network } from "../support/network.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { quickOrFull } from "../support/size.ts";
import { Testbed } from "../support/testbed.ts";

const nodeCount = quickOrFull(4, 6);

const clients = { fresh: 10, kept: 10, post: 5 };
const gossipPort = 7_946;

/** Failure detection time with the `local` profile, plus a margin, in ms. */
const detectionTimeout = quickOrFull(7_000, 30_000);

interface Status {
  readonly balancers: readonly {
    readonly holds: readonly { readonly kind: string; readonly nodes: readonly string[] }[];
  }[];
}

const shouldSkip = missingPrograms("haproxy").length > 0 || missingNamespaces() !== undefined;

/** Whether the balancer health-checks a failed member's server before removing it. */
const probeModes = [
  { asks: "without health checks", pool: { probe: false } },
  { asks: "with health checks", pool: {} },
];

describe.skipIf(shouldSkip).for(probeModes)("network partitions (balancer $asks)", ({ pool }) => {
  const hasProbes = !("probe" in pool);
  let network: Network;
  let testbed: Testbed;
  let allAddresses: string[];

  beforeAll(async () => {
    network = new Network(nodeCount + 1, { connected: true });
    testbed = await Testbed.start({
      integration: "built-in",
      profile: "local",
      network,
      // Losing half of the pool must trigger the panic threshold. The default requires a larger
      // loss.
      balancer: { guard: { keep_share: 0.6 }, damping: false },
      pool,
    });
    await testbed.addAll(Array.from({ length: nodeCount }, (_, index) => `web${index + 1}`));
    await testbed.waitForSync();
    allAddresses = [...testbed.nodes.values()].map(({ address }) => address).sort();
  });

  // A failed test restores the network but does not wait for the cluster to recover.
  beforeEach(async () => {
    await waitForFailedCount(0);
    await testbed.waitForSync();
  });

  afterAll(async () => {
    await testbed?.stop();
    network?.remove();
  });

  /** Returns the status of each web member as seen by the balancer's agent. */
  async function statuses(): Promise<string[]> {
    const members = await testbed.balancer.members();
    return [...members.values()].filter(({ name }) => name !== "edge").map(({ status }) => status);
  }

  async function waitForFailedCount(count: number): Promise<void> {
    let seen: string[] = [];
    await timeUntil(
      `${count} are shown as failed`,
      async () => {
        seen = await statuses();
        return seen.filter((status) => status === "failed").length === count;
      },
      { timeout: detectionTimeout + defaultWaitTimeout, interval: 100, last: () => seen },
    );
  }

  function readHolds(): string[] {
    const { balancers } = JSON.parse(readFileSync(testbed.statusFile, "utf8")) as Status;
    return (balancers[0]?.holds ?? []).map(({ kind }) => kind);
  }

  function startTraffic(): LoadGenerator {
    return startLoad({
      target: testbed.haproxy.target,
      clients,
      rate: 150,
    });
  }

  /** Asserts that all nodes return to the cluster and the pool without intervention. */
  async function expectRecovery(): Promise<void> {
    await waitForFailedCount(0);
    await testbed.waitForSync();
    await waitForCheckState(true, allAddresses);
    const after = startTraffic();
    await after.waitForRequests(100);
    const report = await after.stop();
    expect(report.lost, formatLoadReport(report)).toEqual([]);
  }

  test("keeps all servers and loses no requests when only gossip to the balancer is blocked", async () => {
    const traffic = startTraffic();
    const heal = network.isolate(network.host(0), gossipPort);
    try {
      await assertThroughout(detectionTimeout, async () =>
        expect(await testbed.liveServers()).toEqual(allAddresses),
      );
      printMeasurement(
        `members: ${(await statuses()).join()}; held: ${readHolds().join(", ") || "none"}`,
      );
    } finally {
      heal();
      await traffic.stop();
    }
    const report = traffic.report();
    printMeasurement(formatLoadReport(report));
    expect(report.lost).toEqual([]);
    await expectRecovery();
  });

  test("removes a single partitioned server", async () => {
    const traffic = startTraffic();
    const victim = testbed.node("web1");
    const host = network.host(1);
    let removedAt = 0;
    try {
      await traffic.waitForRequests(100);
      network.setLink(host, false);
      const elapsed = await timeUntil("it is out of service", async () => {
        return !(await testbed.liveServers()).includes(victim.address);
      });
      removedAt = performance.now();
      printMeasurement(`out of service after ${elapsed.toFixed(0)} ms`);
      await traffic.waitForRequests(100);
      // The server stays in `drain` until its requests in flight have ended or it is declared failed.
      const rest = allAddresses.filter((address) => address !== victim.address);
      await expect.poll(() => testbed.liveServers(), { timeout: defaultWaitTimeout }).toEqual(rest);
    } finally {
      network.setLink(host, true);
      await traffic.stop();
    }
    const report = traffic.report();
    printMeasurement(formatLoadReport(report));
    // HAProxy redispatches requests that are awaiting a response, but not those that are still
    // connecting when it marks a server down.
    const maxInFlight = clients.fresh + clients.kept + clients.post;
    expect(report.lost.length).toBeLessThanOrEqual(maxInFlight);
    expect(report.lost.filter(({ sentAt }) => sentAt > removedAt)).toEqual([]);
    await expectRecovery();
  });

  test("keeps all servers in the pool while the balancer is isolated, and resumes serving when the partition heals", async () => {
    const heal = network.isolate(network.host(0));
    try {
      // Wait longer than it takes to declare every member failed.
      await assertThroughout(detectionTimeout, async () =>
        expect(await testbed.liveServers()).toEqual(allAddresses),
      );
      printMeasurement(
        `members: ${(await statuses()).join()}; held: ${readHolds().join(", ") || "none"}`,
      );
    } finally {
      heal();
    }
    await expectRecovery();
  });

  test("routes to reachable servers during a partition and removes unreachable ones only if their health checks fail", async () => {
    const traffic = startTraffic();
    const partitioned = network.hosts.slice(1, 1 + nodeCount / 2);
    try {
      for (const host of partitioned) network.setLink(host, false);
      await waitForFailedCount(partitioned.length);
      if (hasProbes) {
        const rest = allAddresses.slice(partitioned.length);
        await expect
          .poll(() => testbed.liveServers(), { timeout: defaultWaitTimeout })
          .toEqual(rest);
      } else {
        await waitForHold();
        // The servers that were already removed return to the pool shortly after the hold starts,
        // and the proxy's own health checks must then mark them down.
        await expect
          .poll(() => testbed.liveServers(), { timeout: defaultWaitTimeout })
          .toEqual(allAddresses);
        await waitForCheckState(false, allAddresses.slice(0, partitioned.length));
      }
      printMeasurement(
        `held: ${readHolds().join(", ") || "none"}; in service: ${await testbed.liveServers()}`,
      );
      const since = performance.now();
      await traffic.waitForRequests(200);
      // Health checks or membership have caught up by now. Requests sent earlier may still time
      // out.
      expect(traffic.report().lost.filter(({ sentAt }) => sentAt >= since)).toEqual([]);
    } finally {
      for (const host of partitioned) network.setLink(host, true);
      await traffic.stop();
    }
    printMeasurement(formatLoadReport(traffic.report()));
    await expectRecovery();
  });

  /**
   * Waits until the proxy's health checks report all ready servers among `addresses` as up, or
   * all as down.
   */
  async function waitForCheckState(isUp: boolean, addresses: readonly string[]): Promise<void> {
    await timeUntil(`health checks report them as ${isUp ? "healthy" : "down"}`, async () => {
      const servers = await testbed.haproxy.servers();
      return servers
        .filter(({ ip, port, state }) => state === "ready" && addresses.includes(`${ip}:${port}`))
        .every(({ up }) => up === isUp);
    });
  }

  /** Runs `assertion` repeatedly for `time` ms. */
  async function assertThroughout(time: number, assertion: () => Promise<void>): Promise<void> {
    const end = performance.now() + time;
    while (performance.now() < end) {
      await assertion();
      await pause(100);
    }
  }

  async function waitForHold(): Promise<void> {
    await timeUntil("the status reports a hold", () => readHolds().length > 0, {
      interval: 50,
      last: () => readFileSync(testbed.statusFile, "utf8"),
    });
  }
});
