import { describe, expect, test } from "vitest";
import { formatTimelineRow } from "../../../../src/observe/why/timeline.ts";
import type { ClusterNode } from "../../../support/cluster/serf-cluster.ts";
import { seeds } from "../../../support/seeds.ts";
import { plainFormatter, ReportingCluster } from "../reporting-cluster.ts";

const peers = ["a", "b", "c", "d"];
const allNames = [...peers, "web"];

describe.for(seeds(3))("incident diagnosis in a simulated cluster (SEED=%i)", (seed) => {
  function createCluster(): ReportingCluster {
    return new ReportingCluster(seed, ...allNames);
  }

  test("reports 'joined' for a member that has had no problems", () => {
    const sim = createCluster();
    sim.cluster.run(60_000);
    expect(sim.diagnose("web")).toMatchObject({ cause: "joined", confidence: "certain" });
  });

  test("diagnoses a graceful leave", () => {
    const sim = createCluster();
    sim.leave("web");
    sim.cluster.run(20_000);
    expect(sim.diagnose("web", peers)).toMatchObject({ cause: "left", confidence: "certain" });
  });

  test("diagnoses a killed process from refused connections", () => {
    const sim = createCluster();
    sim.cluster.kill(sim.node("web"));
    sim.cluster.run(20_000);
    expect(sim.diagnose("web", peers)?.cause).toBe("process-gone");
  });

  test("diagnoses a kill followed by a restart at the same address", () => {
    const sim = createCluster();
    sim.cluster.kill(sim.node("web"));
    sim.cluster.run(20_000);
    sim.start("web");
    sim.cluster.run(20_000);
    const diagnosis = sim.diagnose("web");
    expect(diagnosis).toMatchObject({ cause: "restarted", confidence: "certain" });
    expect(diagnosis?.summary).toContain("stopped or killed");
  });

  test("reports 'restarted' when a node restarts before any member declares it failed", () => {
    const sim = createCluster();
    sim.cluster.kill(sim.node("web"));
    sim.start("web");
    sim.cluster.run(20_000);
    expect(sim.diagnose("web")?.cause).toBe("restarted");
  });

  test("diagnoses a graceful leave followed by a restart", () => {
    const sim = createCluster();
    sim.leave("web");
    sim.cluster.run(5_000);
    sim.cluster.crash(sim.node("web"));
    sim.start("web");
    sim.cluster.run(20_000);
    const diagnosis = sim.diagnose("web");
    expect(diagnosis?.cause).toBe("restarted");
    expect(diagnosis?.summary).toContain("left the cluster, then restarted");
  });

  test("diagnoses a restart at a different address", () => {
    const sim = createCluster();
    sim.cluster.kill(sim.node("web"));
    sim.cluster.run(500);
    sim.start("web", 99);
    sim.cluster.run(60_000);
    const diagnosis = sim.diagnose("web");
    expect(diagnosis).toMatchObject({ cause: "moved", confidence: "certain" });
    expect(diagnosis?.summary).toContain("10.0.0.99:7946 (previously 10.0.0.5:7946)");
  });

  test("diagnoses a name conflict when a second agent uses the name", () => {
    const sim = createCluster();
    sim.start("web", 99);
    sim.cluster.run(20_000);
    const diagnosis = sim.diagnose("web", peers);
    expect(diagnosis).toMatchObject({ cause: "contested", confidence: "certain" });
    expect(diagnosis?.summary).toContain("at 10.0.0.5:7946 and 10.0.0.99:7946");
  });

  test("diagnoses a process pause as likely from peer reports, and as certain once the member itself confirms it", () => {
    const sim = createCluster();
    const web = sim.node("web");
    sim.cluster.pause(web);
    sim.cluster.run(20_000);
    expect(sim.diagnose("web", peers)).toMatchObject({ cause: "paused", confidence: "likely" });
    sim.cluster.resume(web);
    sim.record("web", { kind: "stalled", node: "web", how: "paused", took: 20_000 });
    sim.cluster.run(20_000);
    expect(sim.diagnose("web")).toMatchObject({ cause: "paused", confidence: "certain" });
  });

  test("diagnoses overload when the process was busy for most of the outage", () => {
    const sim = createCluster();
    const web = sim.node("web");
    sim.cluster.pause(web);
    sim.cluster.run(15_000);
    sim.cluster.resume(web);
    sim.record("web", { kind: "stalled", node: "web", how: "busy", took: 15_000 });
    sim.cluster.run(20_000);
    expect(sim.diagnose("web")).toMatchObject({ cause: "overloaded", confidence: "certain" });
  });

  test("diagnoses an unreachable member as a host failure, and as network isolation once it is reachable again", () => {
    const sim = createCluster();
    const web = sim.node("web");
    sim.cluster.isolate(web);
    sim.cluster.run(40_000);
    expect(sim.diagnose("web", peers)).toMatchObject({ cause: "host-gone" });
    sim.record("web", { kind: "stalled", node: "web", how: "paused", took: 1_200 });
    sim.cluster.heal(web);
    sim.cluster.run(60_000);
    // A stall that is much shorter than the outage does not explain it.
    expect(sim.diagnose("web")).toMatchObject({ cause: "cut-off" });
  });

  test("diagnoses blocked UDP when only TCP pings succeed", () => {
    const sim = createCluster();
    const web = sim.node("web");
    sim.cluster.udp = (from, to) => from !== web && to !== web;
    sim.cluster.run(40_000);
    expect(sim.diagnose("web", peers)).toMatchObject({ cause: "udp-blocked", members: [] });
  });

  test("attributes the failed probes to the probing member when its own UDP is blocked", () => {
    const sim = createCluster();
    const a = sim.node("a");
    sim.cluster.udp = (from, to) => from !== a && to !== a;
    sim.cluster.run(40_000);
    expect(sim.diagnose("web")).toMatchObject({ cause: "accuser", members: ["a"] });
  });

  const lossDirections: [string, (from: string, to: string) => boolean][] = [
    ["in both directions", (from, to) => [from, to].includes("a") && [from, to].includes("web")],
    ["from the prober to the target", (from, to) => from === "a" && to === "web"],
    ["from the target to the prober", (from, to) => from === "web" && to === "a"],
  ];

  test.for(lossDirections)(
    "diagnoses a faulty path when packets between two members are lost %s",
    ([, isLost]) => {
      const sim = createCluster();
      sim.cluster.udp = filterByName((from, to) => !isLost(from, to));
      sim.cluster.run(60_000);
      expect(sim.diagnose("web")).toMatchObject({ cause: "path", members: ["a"] });
      expect(sim.diagnose("b")?.cause).toBe("joined");
    },
  );

  test("diagnoses one-way loss when packets to a member are dropped", () => {
    const sim = createCluster();
    sim.cluster.link = filterByName((_, to) => to !== "web");
    sim.cluster.run(30_000);
    expect(sim.diagnose("web", peers)?.cause).toBe("one-way");
    sim.cluster.link = () => true;
    sim.cluster.run(60_000);
    const diagnosis = sim.diagnose("web");
    expect(diagnosis?.cause).toBe("one-way");
    expect(diagnosis?.summary).toContain("packets sent to it are lost");
  });

  test("diagnoses one-way loss when packets from a member are dropped", () => {
    const sim = createCluster();
    sim.cluster.link = filterByName((from) => from !== "web");
    sim.cluster.run(30_000);
    expect(sim.diagnose("web", peers)?.cause).toBe("host-gone");
    sim.cluster.link = () => true;
    sim.cluster.run(60_000);
    const diagnosis = sim.diagnose("web");
    expect(diagnosis?.cause).toBe("one-way");
    expect(diagnosis?.summary).toContain("its outgoing packets were lost");
  });

  test("diagnoses a partition from both sides and after it heals", () => {
    const sim = createCluster();
    const { cluster } = sim;
    const nodes = (...names: string[]): ClusterNode[] => names.map((name) => sim.node(name));
    cluster.partition(nodes("a", "b", "c"), nodes("d", "web"));
    cluster.run(40_000);
    const fromMajority = sim.diagnose("web", ["a", "b", "c"]);
    expect(fromMajority).toMatchObject({
      cause: "partition",
      confidence: "likely",
      members: ["d"],
    });
    expect(sim.diagnose("a", ["d", "web"])?.cause).toBe("partition");
    cluster.healPartition();
    cluster.run(60_000);
    expect(sim.diagnose("web")).toMatchObject({ cause: "partition", confidence: "certain" });
  });

  test("attributes a suspicion to the suspecting member when that member was paused", () => {
    const sim = createCluster();
    sim.pause("a", 12_000);
    sim.cluster.run(2_000);
    for (const name of ["b", "c", "d", "web"]) {
      const diagnosis = sim.diagnose(name);
      if (diagnosis?.cause === "joined") continue;
      expect(diagnosis).toMatchObject({ cause: "accuser", members: ["a"] });
    }
    expect(sim.diagnose("a")).toMatchObject({ cause: "paused" });
  });

  test("attributes a suspicion to the suspecting member when that member was isolated", () => {
    const sim = createCluster();
    const a = sim.node("a");
    sim.cluster.isolate(a);
    sim.cluster.run(12_000);
    const suspect = allNames.find((name) => a.swimState(name) === "suspect");
    sim.cluster.heal(a);
    sim.cluster.run(30_000);
    expect(sim.diagnose(suspect ?? "")).toMatchObject({ cause: "accuser", members: ["a"] });
  });
});

describe("timeline", () => {
  test("merges several members' reports of the same event into one row and sorts the rows by time", () => {
    const sim = new ReportingCluster(1, ...allNames);
    sim.cluster.kill(sim.node("web"));
    sim.cluster.run(20_000);
    const dispatched = { kind: "told", event: "member-failed", nodes: ["web"], count: 1 } as const;
    for (const name of peers) sim.record(name, dispatched);
    const { rows } = sim.explain("web", peers);
    const lines = rows.map(
      (row) => `${row.who.toSorted().join()}: ${formatTimelineRow(row, plainFormatter)}`,
    );
    const probed = lines.findIndex((line) => line.includes("no ack from web"));
    const gone = lines.findIndex((line) => line.includes("web declared failed"));
    expect(lines).toContain("a,b,c,d: web joined at 10.0.0.5:7946");
    expect(lines.at(-1)).toBe("a,b,c,d: emitted member-failed");
    expect(probed).toBeGreaterThan(0);
    expect(gone).toBeGreaterThan(probed);
    expect(lines.filter((line) => line.includes("TCP: connection refused"))).not.toEqual([]);
    expect(rows.map(({ at }) => at)).toEqual(rows.map(({ at }) => at).sort((x, y) => x - y));
  });

  test("omits a reporting member's stall from the timeline when it is unrelated to any incident", () => {
    const sim = new ReportingCluster(1, ...allNames);
    sim.cluster.run(200_000);
    sim.record("a", { kind: "stalled", node: "a", how: "busy", took: 900 });
    const { rows } = sim.explain("web", allNames);
    expect(rows.filter(({ deed }) => deed.kind === "stalled")).toEqual([]);
  });
});

function filterByName(
  allows: (from: string, to: string) => boolean,
): (from: ClusterNode, to: ClusterNode) => boolean {
  return (from, to) => allows(from.serf.local.name, to.serf.local.name);
}
