import { describe, expect, test } from "vitest";
import { createMemberInfoProvider } from "../../../../src/agent/status/member-info.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import { EventHistory } from "../../../../src/observe/event-history.ts";
import { type ClusterNode, SerfCluster } from "../../../support/cluster/serf-cluster.ts";

/** The wall clock time at virtual time 0. */
const epoch = Date.UTC(2026, 0, 1);

/**
 * Runs a five-member cluster for 20 seconds and returns the member info as seen by the first
 * member.
 */
function createCluster(coordinates = true) {
  const cluster = new SerfCluster();
  const wallClock = (): number => epoch + cluster.now;
  const chronicle = new EventHistory(wallClock);
  const first = cluster.add("a", { observe: (observation) => chronicle.observe(observation) });
  const peers = ["b", "c", "d", "e"].map((name) =>
    cluster.add(name, { tags: new Map([["role", name < "d" ? "web" : "lb"]]) }),
  );
  for (const peer of peers) cluster.join(peer, first);
  cluster.run(20_000);
  const infos = createMemberInfoProvider({
    serf: first.serf,
    history: chronicle,
    now: () => cluster.now,
    wallClock,
    coordinates,
  });
  return { cluster, infos, peers: peers as [ClusterNode, ...ClusterNode[]] };
}

describe("member info", () => {
  test("includes the address, status, tags, versions and round-trip times", () => {
    const { infos } = createCluster();
    const [a, b] = infos.matching({});
    expect(b).toMatchObject({
      name: "b",
      address: "10.0.0.2:7946",
      ip: "10.0.0.2",
      port: 7946,
      status: "alive",
      tags: { role: "web" },
      protocol: { min: 1, max: 5, current: 2 },
      lastRttMillis: 2,
      lostProbes: 0,
      suspectedBy: [],
      suspectedSince: null,
    });
    expect(b?.rttMillis).toBeGreaterThan(0);
    expect(Date.parse(b?.lastAckedAt ?? "") - epoch).toBeGreaterThan(10_000);
    expect(a).toMatchObject({ name: "a", rttMillis: null, lastRttMillis: null, lastAckedAt: null });
  });

  test("reports a null RTT estimate when coordinates are disabled", () => {
    const { infos } = createCluster(false);
    expect(infos.matching({}).map(({ rttMillis }) => rttMillis)).toEqual(Array(5).fill(null));
  });

  test("includes a suspect member's accusers, suspicion start time and failed probes", () => {
    const { cluster, infos, peers } = createCluster();
    cluster.crash(peers[0]);
    for (let waited = 0; infos.counts().suspected === 0 && waited < 20; waited += 1)
      cluster.run(500);
    cluster.run(500);
    const [b] = infos.matching({ name: "b" });
    const accusers = b?.suspectedBy ?? [];
    expect(["a", "c", "d", "e"]).toEqual(expect.arrayContaining([...accusers]));
    expect(accusers.length).toBeGreaterThan(0);
    expect(Date.parse(b?.suspectedSince ?? "")).toBeGreaterThanOrEqual(epoch + 20_000);
    expect(infos.counts()).toEqual({ alive: 5, leaving: 0, left: 0, failed: 0, suspected: 1 });
    cluster.run(30_000);
    const [later] = infos.matching({ name: "b" });
    expect(later).toMatchObject({ status: "failed", suspectedBy: [], suspectedSince: null });
    expect(infos.counts()).toEqual({ alive: 4, leaving: 0, left: 0, failed: 1, suspected: 0 });
    cluster.run(60_000);
    expect(later?.lostProbes).toBeGreaterThan(0);
  });

  test("serializes a tag named __proto__ to JSON", () => {
    const { serf } = new SerfCluster().add("x", { tags: new Map([["__proto__", "y"]]) });
    const provider = createMemberInfoProvider({
      serf,
      history: new EventHistory(() => 0),
      now: () => 0,
      wallClock: () => 0,
      coordinates: true,
    });
    const [x] = JSON.parse(JSON.stringify(provider.matching({})));
    expect(Object.entries(x.tags)).toEqual([["__proto__", "y"]]);
  });
});

describe("member info filter", () => {
  const { infos } = createCluster();

  test.for([
    { ask: {}, names: "a b c d e" },
    { ask: { name: "[bd]" }, names: "b d" },
    { ask: { status: "failed" }, names: "" },
    { ask: { tags: { role: "web" } }, names: "b c" },
    { ask: { name: "", tags: {} }, names: "a b c d e" },
  ])("filter $ask returns members '$names'", ({ ask, names }) => {
    const found = infos.matching(ask);
    expect(found.map(({ name }) => name).join(" ")).toBe(names);
  });

  test("rejects a filter that is not a valid regular expression", () => {
    expect(() => infos.matching({ name: "(" })).toThrow(OperatorError);
    expect(() => infos.matching({ name: "(" })).toThrow("Failed to compile regex for name");
  });
});
