import { readFileSync } from "node:fs";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { defaultWaitTimeout, pause, timeUntil } from "../../src/kit/waiting.js";
import { missingNamespaces, missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import type { Load } from "./support/load-client.js";
import { reportLine } from "./support/load-record.js";
import { Network } from "./support/network.js";
import { full, size } from "./support/size.js";
import { Stage } from "./support/stage.js";
import { tell } from "./support/tell.js";

const nodes = size(4, 6);

const clients = { fresh: 10, kept: 10, post: 5 };
const gossipPort = 7_946;

/** Failure detection time with the `local` profile, plus a margin, in ms. */
const foundWithin = size(7_000, 30_000);

interface Status {
  readonly balancers: readonly {
    readonly holds: readonly { readonly kind: string; readonly nodes: readonly string[] }[];
  }[];
}

const unable = missingPrograms("haproxy").length > 0 || missingNamespaces() !== undefined;

/** Whether the balancer health-checks a failed member's server before removing it. */
const waysToBelieve = [
  { asks: "believes what members say", pool: { probe: false } },
  ...(full ? [{ asks: "asks services itself", pool: {} }] : []),
];

describe.skipIf(unable).for(waysToBelieve)("network partitions (balancer $asks)", ({ pool }) => {
  const asks = !("probe" in pool);
  let network: Network;
  let stage: Stage;
  let all: string[];

  beforeAll(async () => {
    network = new Network(nodes + 1, { connected: true });
    stage = await Stage.open({
      wiring: "built-in",
      profile: "local",
      network,
      // Losing half of the pool must trigger the panic threshold. The default requires a larger
      // loss.
      balancer: { guard: { keep_share: 0.6 }, damping: false },
      pool,
    });
    await stage.addAll(Array.from({ length: nodes }, (_, index) => `web${index + 1}`));
    await stage.inStep();
    all = [...stage.nodes.values()].map(({ address }) => address).sort();
  });

  // A failed test restores the network but does not wait for the cluster to recover.
  beforeEach(async () => {
    await seesFailed(0);
    await stage.inStep();
  });

  afterAll(async () => {
    await stage?.end();
    network?.remove();
  });

  /** Returns the status of each web member as seen by the balancer's agent. */
  async function statuses(): Promise<string[]> {
    const members = await stage.balancer.members();
    return [...members.values()].filter(({ name }) => name !== "edge").map(({ status }) => status);
  }

  async function seesFailed(count: number): Promise<void> {
    let seen: string[] = [];
    await timeUntil(
      `${count} are shown as failed`,
      async () => {
        seen = await statuses();
        return seen.filter((status) => status === "failed").length === count;
      },
      { timeout: foundWithin + defaultWaitTimeout, interval: 100, last: () => seen },
    );
  }

  function holds(): string[] {
    const { balancers } = JSON.parse(readFileSync(stage.statusFile, "utf8")) as Status;
    return (balancers[0]?.holds ?? []).map(({ kind }) => kind);
  }

  function load(): Load {
    return startLoad({
      target: stage.haproxy.target,
      clients,
      rate: 150,
    });
  }

  /** Asserts that all nodes return to the cluster and the pool without intervention. */
  async function recovered(): Promise<void> {
    await seesFailed(0);
    await stage.inStep();
    await found(true, all);
    const after = load();
    await after.more(100);
    const report = await after.stop();
    expect(report.lost, reportLine(report)).toEqual([]);
  }

  test("keeps all servers and loses no requests when only gossip to the balancer is blocked", async () => {
    const stream = load();
    const mend = network.isolate(network.host(0), gossipPort);
    try {
      await passes(foundWithin, async () => expect(await stage.served()).toEqual(all));
      tell(`members: ${(await statuses()).join()}; held: ${holds().join(", ") || "none"}`);
    } finally {
      mend();
      await stream.stop();
    }
    const report = stream.report();
    tell(reportLine(report));
    expect(report.lost).toEqual([]);
    await recovered();
  });

  test("removes a single partitioned server", async () => {
    const stream = load();
    const gone = stage.node("web1");
    const host = network.host(1);
    let removedAt = 0;
    try {
      await stream.more(100);
      network.plug(host, false);
      const took = await timeUntil("it is out of service", async () => {
        return !(await stage.served()).includes(gone.address);
      });
      removedAt = performance.now();
      tell(`out of service after ${took.toFixed(0)} ms`);
      await stream.more(100);
      // The server stays in `drain` until its requests in flight have ended or it is declared failed.
      const rest = all.filter((address) => address !== gone.address);
      await expect.poll(() => stage.served(), { timeout: defaultWaitTimeout }).toEqual(rest);
    } finally {
      network.plug(host, true);
      await stream.stop();
    }
    const report = stream.report();
    tell(reportLine(report));
    // HAProxy redispatches requests that are awaiting a response, but not those that are still
    // connecting when it marks a server down.
    const maxInFlight = clients.fresh + clients.kept + clients.post;
    expect(report.lost.length).toBeLessThanOrEqual(maxInFlight);
    expect(report.lost.filter(({ sent }) => sent > removedAt)).toEqual([]);
    await recovered();
  });

  test("keeps the pool while the balancer is isolated and serves again when the partition heals", async () => {
    const mend = network.isolate(network.host(0));
    try {
      // Wait longer than it takes to declare every member failed.
      await passes(foundWithin, async () => expect(await stage.served()).toEqual(all));
      tell(`members: ${(await statuses()).join()}; held: ${holds().join(", ") || "none"}`);
    } finally {
      mend();
    }
    await recovered();
  });

  test("serves from the remaining half after a partition and holds the failures unless probes confirm them", async () => {
    const stream = load();
    const halves = network.hosts.slice(1, 1 + nodes / 2);
    try {
      for (const host of halves) network.plug(host, false);
      await seesFailed(halves.length);
      if (asks) {
        const rest = all.slice(halves.length);
        await expect.poll(() => stage.served(), { timeout: defaultWaitTimeout }).toEqual(rest);
      } else {
        await seesHold();
        // The servers stay in the pool, and the proxy's own health checks must mark them down.
        await timeUntil("some of them are in service again", async () => {
          return (await stage.served()).length > nodes / 2;
        });
        await found(false, all.slice(0, halves.length));
      }
      tell(`held: ${holds().join(", ") || "none"}; in service: ${await stage.served()}`);
      const since = performance.now();
      await stream.more(200);
      // Health checks or membership have caught up by now. Requests sent earlier may still time
      // out.
      expect(stream.report().lost.filter(({ sent }) => sent >= since)).toEqual([]);
    } finally {
      for (const host of halves) network.plug(host, true);
      await stream.stop();
    }
    tell(reportLine(stream.report()));
    await recovered();
  });

  /**
   * Waits until the proxy's health checks report all ready servers among `addresses` as up, or
   * all as down.
   */
  async function found(well: boolean, addresses: readonly string[]): Promise<void> {
    await timeUntil(`checks find them ${well ? "well" : "down"}`, async () => {
      const servers = await stage.haproxy.servers();
      return servers
        .filter(({ ip, port, state }) => state === "ready" && addresses.includes(`${ip}:${port}`))
        .every(({ up }) => up === well);
    });
  }

  /** Runs `assertion` repeatedly for `time` ms. */
  async function passes(time: number, holdsTrue: () => Promise<void>): Promise<void> {
    const end = performance.now() + time;
    while (performance.now() < end) {
      await holdsTrue();
      await pause(100);
    }
  }

  async function seesHold(): Promise<void> {
    await timeUntil("the status tells of a hold", () => holds().length > 0, {
      interval: 50,
      last: () => readFileSync(stage.statusFile, "utf8"),
    });
  }
});
