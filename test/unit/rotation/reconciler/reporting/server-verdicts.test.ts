import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { LbMember } from "../../../../../src/rotation/model/membership-view.ts";
import { PoolJudge } from "../../../../../src/rotation/reconciler/reporting/pool-judge.ts";
import { formatInUse } from "../../../../../src/rotation/report/status.ts";
import { sampleBalancer } from "../../../../support/lb/samples.ts";
import { createSyncedBalancer, VirtualBalancer } from "../../../../support/lb/virtual-balancer.ts";

const draining = { tag: ["state", "draining"] } as const;

function findServer({ status }: VirtualBalancer, node: string) {
  return status.pools[0]?.servers.find((server) => server.node === node);
}

describe("a server in the status", () => {
  test("shows its desired, written and live state", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.server("web1").inUse = 4;
    await harness.host.advance(2_000);
    const services = [{ state: "healthy", inRotation: 1, cause: null, nodes: [], nodeCount: 0 }];
    expect(harness.status.pools).toEqual([
      { name: "web", free: 0, services, servers: [expect.anything()] },
    ]);
    expect(findServer(harness, "web1")).toEqual({
      ...{ node: "web1", ip: "10.0.0.1", port: 80, weight: 100, inFile: false },
      desired: { admission: "ready", cause: "alive" },
      served: { name: "web web1 10.0.0.1 80", state: "ready", weight: 100, up: true, inUse: 4 },
      ...{ since: expect.any(String), verdict: "serving", reason: null },
    });
  });

  test.for([
    { kind: "haproxy", live: {}, shown: "0" },
    { kind: "haproxy", live: { hasUncountedConnections: true }, shown: "-" },
    { kind: "command", live: {}, shown: "-" },
    { kind: "command", live: { inUse: 2 }, shown: "2" },
  ])(
    "is in use by $shown if a proxy of kind $kind reports $live",
    async ({ kind, live, shown }) => {
      const harness = new VirtualBalancer({ proxy: { ...sampleBalancer().proxy, kind } });
      harness.setMember("web1");
      await harness.host.until("the balancer is in sync", () => harness.isInSync);
      Object.assign(harness.proxy.server("web1"), live);
      await harness.host.advance(5_000);
      expect(formatInUse(findServer(harness, "web1"))).toBe(shown);
    },
  );

  test.for([
    { ip: "10.0.0.1", line: "backend 10.0.0.1:80", inFile: true },
    { ip: "10.0.0.1", line: "backend 10.0.0.1:8080", inFile: false },
    { ip: "fd00::1", line: "backend [fd00::1]:80", inFile: true },
    { ip: "fd00::1", line: "backend fd00::1:80", inFile: true },
  ])("has inFile $inFile at $ip for '$line'", async ({ inFile, ip, line }) => {
    const harness = new VirtualBalancer();
    harness.file.text = `${line}\n`;
    harness.setMember("web1", { ip });
    await harness.host.advance(3_000);
    expect(findServer(harness, "web1")?.inFile).toBe(inFile);
  });

  test("keeps its time of change while only other servers change", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    const since = findServer(harness, "web1")?.since;
    harness.setMember("web2", { tag: ["weight", "7"] });
    await harness.host.advance(60_000);
    expect(findServer(harness, "web1")?.since).toBe(since);
    expect(findServer(harness, "web2")).toMatchObject({
      weight: 7,
      since: harness.status.appliedAt,
    });
  });

  test("keeps its time of change while only its number of requests changes", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const since = findServer(harness, "web1")?.since;
    harness.proxy.server("web1").inUse = 3;
    await harness.host.advance(5_000);
    expect(findServer(harness, "web1")).toMatchObject({ served: { inUse: 3 }, since });
  });

  test("is pending and not served while the balancer is paused", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.balancer.execute({ kind: "pause" });
    harness.setMember("web2");
    await harness.host.advance(100);
    const verdict = { verdict: "pending", reason: "not in rotation yet" };
    expect(findServer(harness, "web2")).toMatchObject({ served: null, ...verdict });
    expect(harness.status.unserved).toEqual([{ pool: "web", node: "web2", ...verdict }]);
  });
});

describe("the drain status", () => {
  const identity = { balancer: "edge", node: "web2" };

  test("of a serving member has no optional fields", async () => {
    const { balancer } = await createSyncedBalancer(["web2"]);
    expect(balancer.drainStatus("web2")).toStrictEqual({
      ...identity,
      ...{ state: "serving", inUse: 0, verdict: "serving" },
    });
  });

  test("adds up a member's requests in all pools, and tells whether it has a deadline", async () => {
    const pools = sampleBalancer().pools.flatMap((pool) => [pool, { ...pool, name: "api" }]);
    const harness = await createSyncedBalancer(["web1", "web2"], { pools });
    const { balancer, host, proxy } = harness;
    for (const server of proxy.servers) server.inUse = server.pool === "api" ? 2 : 3;
    harness.setMember("web2", draining);
    await host.advance(100);
    expect(balancer.drainStatus("web2")).toStrictEqual({
      ...identity,
      ...{ state: "draining", inUse: 5, hasDeadline: false, missing: true },
      ...{ verdict: "draining", reason: "drain requested" },
    });
    expect(harness.status.unserved).toEqual([]);
    balancer.execute({ kind: "drain", node: "web2", deadline: host.now() + 5_000 });
    expect(balancer.drainStatus("web2").hasDeadline).toBe(true);
  });

  test.for([true, undefined])(
    "marks only a finished drain as assumed if the proxy is unseen (%s)",
    async (isUnseen) => {
      const harness = await createSyncedBalancer(["web1", "web2"]);
      const { balancer, host, proxy } = harness;
      const observeNow = proxy.observeNow.bind(proxy);
      proxy.observeNow = () => ({ ...observeNow(), isUnseen });
      harness.setMember("web2", draining);
      await host.advance(3_000);
      const responses = ["web1", "web2", "db1"].map((node) => balancer.drainStatus(node));
      expect(responses.map(({ assumed, state }) => [state, assumed])).toEqual([
        ["serving", undefined],
        ["out", isUnseen],
        ["out", undefined],
      ]);
    },
  );

  test("does not report a member with weight 0 as missing", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    harness.setMember("web2", { tag: ["weight", "0"] });
    await harness.host.advance(100);
    expect(harness.balancer.drainStatus("web2").missing).toBeUndefined();
    expect(harness.status.unserved).toEqual([]);
  });

  test("reports a member with an invalid tag as rejected and missing", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web2", { tag: ["port", "http"] });
    await harness.host.advance(100);
    expect(harness.balancer.drainStatus("web2")).toStrictEqual({
      ...identity,
      ...{ state: "out", inUse: 0, missing: true },
      ...{ verdict: "rejected", reason: harness.status.refused[0]?.reason },
    });
  });

  test.for([
    { includeSelf: false, verdict: "out" },
    { includeSelf: true, verdict: "serving" },
  ])("of the local member is $verdict with includeSelf $includeSelf", async (options) => {
    const { includeSelf, verdict } = options;
    const pools = sampleBalancer().pools.map((pool) => ({ ...pool, includeSelf }));
    const { balancer, status } = await createSyncedBalancer(["lb1", "web2"], { pools });
    expect([balancer.drainStatus("lb1").verdict, status.unserved]).toEqual([verdict, []]);
  });
});

describe("a member at the address of a server that a paused balancer has not removed", () => {
  async function replaceWeb2(predecessor: Partial<LbMember>) {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web2", { gossipPort: 7946 });
    await harness.host.advance(3_000);
    harness.balancer.execute({ kind: "pause" });
    harness.setMember("web2", predecessor);
    harness.setMember("web3", { ip: "10.0.0.2", gossipPort: 7946 });
    await harness.host.advance(100);
    return harness;
  }

  test.for<[string, Partial<LbMember>]>([
    ["has failed", { status: "failed" }],
    ["has left", { status: "left" }],
    ["has moved", { ip: "10.0.0.9" }],
    ["is not declared failed yet", {}],
  ])("is drained only after the pause, if its predecessor %s", async ([, predecessor]) => {
    const harness = await replaceWeb2(predecessor);
    const { balancer, host } = harness;
    harness.setMember("web3", draining);
    await host.advance(100);
    expect(balancer.drainStatus("web3")).toMatchObject({
      ...{ state: "serving", verdict: "pending" },
      reason: "still receives new requests as web2",
    });
    balancer.execute({ kind: "resume" });
    await host.advance(1_000);
    expect(balancer.drainStatus("web3").state).toBe("out");
  });

  test("keeps a more specific reason, and does not count as usable", async () => {
    const harness = await replaceWeb2({ status: "left" });
    harness.setMember("web3", { tag: ["state", "starting"] });
    await harness.host.advance(100);
    expect(harness.balancer.drainStatus("web3")).toMatchObject({
      state: "serving",
      reason: "application is not passing its readiness checks",
    });
    const judgeMember = vi.spyOn(PoolJudge.prototype, "judgeMember");
    onTestFinished(() => judgeMember.mockRestore());
    harness.balancer.drainStatus("web3");
    expect(judgeMember.mock.results[0]?.value.isUsable).toBe(false);
  });

  test("is out if its port differs", async () => {
    const harness = await replaceWeb2({ status: "failed" });
    harness.setMember("web3", { tag: ["port", "81"] });
    harness.setMember("web3", draining);
    await harness.host.advance(100);
    expect(harness.balancer.drainStatus("web3").state).toBe("out");
  });
});

test("judges nobody for a change, and only the member and one other for a drain query", async () => {
  const harness = await createSyncedBalancer(["web1", "web2", "web3", "web4"]);
  const judgeMember = vi.spyOn(PoolJudge.prototype, "judgeMember");
  onTestFinished(() => judgeMember.mockRestore());
  harness.setMember("web3", draining);
  await harness.host.advance(5_000);
  expect(judgeMember).not.toHaveBeenCalled();
  expect(harness.balancer.drainStatus("web3").state).toBe("out");
  expect(judgeMember.mock.calls.flat()).toEqual(["web3", "web1"]);
});
