import { describe, expect, test } from "vitest";
import { formatTimelineRow } from "../../src/observe/why/timeline.js";
import { seeds } from "../support/seeds.js";
import type { ClusterNode } from "../support/serf-cluster.js";
import { plainWords, Witnesses } from "./witnesses.js";

const others = ["a", "b", "c", "d"];
const all = [...others, "web"];

describe.for(seeds(3))("incident diagnosis in a simulated cluster (SEED=%i)", (seed) => {
  function group(): Witnesses {
    return new Witnesses(seed, ...all);
  }

  test("diagnoses a member without problems as joined", () => {
    const witnesses = group();
    witnesses.cluster.run(60_000);
    expect(witnesses.why("web")).toMatchObject({ cause: "joined", confidence: "certain" });
  });

  test("diagnoses a graceful leave", () => {
    const witnesses = group();
    witnesses.leave("web");
    witnesses.cluster.run(20_000);
    expect(witnesses.why("web", others)).toMatchObject({ cause: "left", confidence: "certain" });
  });

  test("diagnoses a killed process from refused connections", () => {
    const witnesses = group();
    witnesses.cluster.kill(witnesses.node("web"));
    witnesses.cluster.run(20_000);
    expect(witnesses.why("web", others)?.cause).toBe("process-gone");
  });

  test("diagnoses a kill followed by a restart at the same address", () => {
    const witnesses = group();
    witnesses.cluster.kill(witnesses.node("web"));
    witnesses.cluster.run(20_000);
    witnesses.start("web");
    witnesses.cluster.run(20_000);
    const why = witnesses.why("web");
    expect(why).toMatchObject({ cause: "restarted", confidence: "certain" });
    expect(why?.summary).toContain("stopped or killed");
  });

  test("diagnoses a restart that no member noticed as a failure", () => {
    const witnesses = group();
    witnesses.cluster.kill(witnesses.node("web"));
    witnesses.start("web");
    witnesses.cluster.run(20_000);
    expect(witnesses.why("web")?.cause).toBe("restarted");
  });

  test("diagnoses a graceful leave followed by a restart", () => {
    const witnesses = group();
    witnesses.leave("web");
    witnesses.cluster.run(5_000);
    witnesses.cluster.crash(witnesses.node("web"));
    witnesses.start("web");
    witnesses.cluster.run(20_000);
    const why = witnesses.why("web");
    expect(why?.cause).toBe("restarted");
    expect(why?.summary).toContain("left on purpose");
  });

  test("diagnoses a restart at a different address", () => {
    const witnesses = group();
    witnesses.cluster.kill(witnesses.node("web"));
    witnesses.cluster.run(500);
    witnesses.start("web", 99);
    witnesses.cluster.run(60_000);
    const why = witnesses.why("web");
    expect(why).toMatchObject({ cause: "moved", confidence: "certain" });
    expect(why?.summary).toContain("10.0.0.99:7946 instead of 10.0.0.5:7946");
  });

  test("diagnoses a name conflict when a second agent uses the name", () => {
    const witnesses = group();
    witnesses.start("web", 99);
    witnesses.cluster.run(20_000);
    const why = witnesses.why("web", others);
    expect(why).toMatchObject({ cause: "contested", confidence: "certain" });
    expect(why?.summary).toContain("at 10.0.0.5:7946 and at 10.0.0.99:7946");
  });

  test("diagnoses a paused process as likely from peers and as certain from its own report", () => {
    const witnesses = group();
    const web = witnesses.node("web");
    witnesses.cluster.pause(web);
    witnesses.cluster.run(20_000);
    expect(witnesses.why("web", others)).toMatchObject({ cause: "paused", confidence: "likely" });
    witnesses.cluster.resume(web);
    witnesses.note("web", { kind: "stalled", node: "web", how: "paused", took: 20_000 });
    witnesses.cluster.run(20_000);
    expect(witnesses.why("web")).toMatchObject({ cause: "paused", confidence: "certain" });
  });

  test("diagnoses overload when the process was busy for most of the outage", () => {
    const witnesses = group();
    const web = witnesses.node("web");
    witnesses.cluster.pause(web);
    witnesses.cluster.run(15_000);
    witnesses.cluster.resume(web);
    witnesses.note("web", { kind: "stalled", node: "web", how: "busy", took: 15_000 });
    witnesses.cluster.run(20_000);
    expect(witnesses.why("web")).toMatchObject({ cause: "overloaded", confidence: "certain" });
  });

  test("diagnoses an unreachable host as host-gone, and as isolated once it reports back", () => {
    const witnesses = group();
    const web = witnesses.node("web");
    witnesses.cluster.silence(web);
    witnesses.cluster.run(40_000);
    expect(witnesses.why("web", others)).toMatchObject({ cause: "host-gone" });
    witnesses.note("web", { kind: "stalled", node: "web", how: "paused", took: 1_200 });
    witnesses.cluster.heal(web);
    witnesses.cluster.run(60_000);
    // A stall that is much shorter than the outage does not explain it.
    expect(witnesses.why("web")).toMatchObject({ cause: "cut-off" });
  });

  test("diagnoses blocked UDP when only TCP pings succeed", () => {
    const witnesses = group();
    const web = witnesses.node("web");
    witnesses.cluster.udp = (from, to) => from !== web && to !== web;
    witnesses.cluster.run(40_000);
    expect(witnesses.why("web", others)).toMatchObject({ cause: "udp-blocked", members: [] });
  });

  test("blames the prober when its own UDP is blocked", () => {
    const witnesses = group();
    const a = witnesses.node("a");
    witnesses.cluster.udp = (from, to) => from !== a && to !== a;
    witnesses.cluster.run(40_000);
    expect(witnesses.why("web")).toMatchObject({ cause: "accuser", members: ["a"] });
  });

  const losers: [string, (from: string, to: string) => boolean][] = [
    ["both ways", (from, to) => [from, to].includes("a") && [from, to].includes("web")],
    ["on the way there", (from, to) => from === "a" && to === "web"],
    ["on the way back", (from, to) => from === "web" && to === "a"],
  ];

  test.for(losers)(
    "diagnoses a faulty path when packets between two members are lost %s",
    ([, isLost]) => {
      const witnesses = group();
      witnesses.cluster.udp = namesPass((from, to) => !isLost(from, to));
      witnesses.cluster.run(60_000);
      expect(witnesses.why("web")).toMatchObject({ cause: "path", members: ["a"] });
      expect(witnesses.why("b")?.cause).toBe("joined");
    },
  );

  test("diagnoses one-way loss when packets to a member are dropped", () => {
    const witnesses = group();
    witnesses.cluster.link = namesPass((_, to) => to !== "web");
    witnesses.cluster.run(30_000);
    expect(witnesses.why("web", others)?.cause).toBe("one-way");
    witnesses.cluster.link = () => true;
    witnesses.cluster.run(60_000);
    const why = witnesses.why("web");
    expect(why?.cause).toBe("one-way");
    expect(why?.summary).toContain("packets to it do not");
  });

  test("diagnoses one-way loss when packets from a member are dropped", () => {
    const witnesses = group();
    witnesses.cluster.link = namesPass((from) => from !== "web");
    witnesses.cluster.run(30_000);
    expect(witnesses.why("web", others)?.cause).toBe("host-gone");
    witnesses.cluster.link = () => true;
    witnesses.cluster.run(60_000);
    const why = witnesses.why("web");
    expect(why?.cause).toBe("one-way");
    expect(why?.summary).toContain("packets from it did not");
  });

  test("diagnoses a partition from both sides and after it heals", () => {
    const witnesses = group();
    const { cluster } = witnesses;
    const nodes = (...names: string[]): ClusterNode[] => names.map((name) => witnesses.node(name));
    cluster.cut(nodes("a", "b", "c"), nodes("d", "web"));
    cluster.run(40_000);
    const here = witnesses.why("web", ["a", "b", "c"]);
    expect(here).toMatchObject({ cause: "partition", confidence: "likely", members: ["d"] });
    expect(witnesses.why("a", ["d", "web"])?.cause).toBe("partition");
    cluster.mend();
    cluster.run(60_000);
    expect(witnesses.why("web")).toMatchObject({ cause: "partition", confidence: "certain" });
  });

  test("blames the suspecting member when it was paused itself", () => {
    const witnesses = group();
    witnesses.pause("a", 12_000);
    witnesses.cluster.run(2_000);
    for (const name of ["b", "c", "d", "web"]) {
      const why = witnesses.why(name);
      if (why?.cause === "joined") continue;
      expect(why).toMatchObject({ cause: "accuser", members: ["a"] });
    }
    expect(witnesses.why("a")).toMatchObject({ cause: "paused" });
  });

  test("blames the suspecting member when it was isolated itself", () => {
    const witnesses = group();
    const a = witnesses.node("a");
    witnesses.cluster.silence(a);
    witnesses.cluster.run(12_000);
    witnesses.cluster.heal(a);
    witnesses.cluster.run(30_000);
    expect(witnesses.why("web")).toMatchObject({ cause: "accuser", members: ["a"] });
  });
});

describe("timeline", () => {
  test("merges reports of one event into one row, in order, with its reporters", () => {
    const witnesses = new Witnesses(1, ...all);
    witnesses.cluster.kill(witnesses.node("web"));
    witnesses.cluster.run(20_000);
    const told = { kind: "told", event: "member-failed", nodes: ["web"], count: 1 } as const;
    for (const name of others) witnesses.note(name, told);
    const { rows } = witnesses.explain("web", others);
    const lines = rows.map(
      (row) => `${row.who.toSorted().join()}: ${formatTimelineRow(row, plainWords)}`,
    );
    const accused = lines.findIndex((line) => / suspects web$/.test(line));
    const gone = lines.findIndex((line) => line.includes("web failed"));
    expect(lines).toContain("a,b,c,d: web is new, at 10.0.0.5:7946");
    expect(lines.at(-1)).toBe("a,b,c,d: tells handlers and streams: member-failed");
    expect(accused).toBeGreaterThan(0);
    expect(gone).toBeGreaterThan(accused);
    expect(lines.filter((line) => line.includes("TCP: connection refused"))).not.toEqual([]);
    expect(rows.map(({ at }) => at)).toEqual(rows.map(({ at }) => at).sort((x, y) => x - y));
  });

  test("omits a reporter's stall that is unrelated to any incident", () => {
    const witnesses = new Witnesses(1, ...all);
    witnesses.cluster.run(200_000);
    witnesses.note("a", { kind: "stalled", node: "a", how: "busy", took: 900 });
    const { rows } = witnesses.explain("web", all);
    expect(rows.filter(({ deed }) => deed.kind === "stalled")).toEqual([]);
  });
});

function namesPass(
  passes: (from: string, to: string) => boolean,
): (from: ClusterNode, to: ClusterNode) => boolean {
  return (from, to) => passes(from.serf.local.name, to.serf.local.name);
}
