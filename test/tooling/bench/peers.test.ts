import { describe, expect, test } from "vitest";
import { parseChange } from "../../../bench/peers/member-watcher.ts";
import { parseTraffic } from "../../../bench/peers/metric-dump.ts";
import { parsePeersOptions } from "../../../bench/peers/options.ts";
import { parseMemory } from "../../../bench/peers/proc.ts";
import { BenchResults, compare } from "../../../bench/peers/results.ts";
import {
  formatFailures,
  formatNumber,
  markdownTable,
  textTable,
} from "../../../bench/peers/tables.ts";
import { median, ratio, summarize } from "../../../bench/statistics.ts";

describe("statistics", () => {
  test.for([
    { values: [3, 1, 2], middle: 2 },
    { values: [10, 9, 1, 2], middle: 5.5 },
    { values: [7], middle: 7 },
    { values: [], middle: Number.NaN },
  ])("the median of $values is $middle", ({ values, middle }) => {
    expect(median(values)).toBe(middle);
  });

  test("summarize returns the median, min and max, or undefined for no values", () => {
    expect(summarize([5, 1, 9])).toEqual({ median: 5, min: 1, max: 9, count: 3 });
    expect(summarize([])).toBeUndefined();
  });

  test("ratio returns 1 for 0/0 and undefined for any other division by zero", () => {
    expect([ratio(0, 0), ratio(3, 0), ratio(3, 2)]).toEqual([1, undefined, 1.5]);
  });
});

describe("BenchResults", () => {
  test("groups samples by metric and condition and sorts the rows by metric", () => {
    const results = new BenchResults();
    results.add("serf", "10 agents", [{ metric: "killLast", value: 6_000 }]);
    results.add("serf", "1 agent", [{ metric: "start", value: 10 }]);
    results.add("gossipd", "10 agents", [{ metric: "killLast", value: 2_000 }]);
    results.add("gossipd", "50 agents", [{ metric: "lost", variant: "200/s", value: 1 }]);
    expect(results.rows()).toEqual([
      { metric: "start", condition: "1 agent", values: { serf: [10], gossipd: [], floor: [] } },
      {
        metric: "lost",
        condition: "50 agents, 200/s",
        values: { serf: [], gossipd: [1], floor: [] },
      },
      {
        metric: "killLast",
        condition: "10 agents",
        values: { serf: [6_000], gossipd: [2_000], floor: [] },
      },
    ]);
  });

  test.for([
    { name: "met at exactly 0.4 x Serf", serf: [5_000], gossipd: [2_000], isMet: true },
    { name: "missed at 0.5 x Serf", serf: [4_000], gossipd: [2_000], isMet: false },
    {
      name: "missed if the maximum exceeds Serf's",
      serf: [5_000, 5_000, 5_000],
      gossipd: [2_000, 2_000, 5_001],
      isMet: false,
    },
    { name: "undefined without Serf samples", serf: [], gossipd: [2_000], isMet: undefined },
  ])("evaluates the benchmark target as $name", ({ serf, gossipd, isMet }) => {
    const values = { serf, gossipd, floor: [] };
    expect(compare({ metric: "killLast", condition: "", values }).isTargetMet).toBe(isMet);
  });

  test("supports targets relative to the Node.js baseline and lower-bound targets", () => {
    const start = { serf: [1], gossipd: [45], floor: [30] };
    expect(compare({ metric: "start", condition: "", values: start })).toMatchObject({
      ratioToSerf: 45,
      ratioToFloor: 1.5,
      isTargetMet: true,
    });
    const rate = { serf: [54], gossipd: [53], floor: [] };
    expect(compare({ metric: "membersRate", condition: "", values: rate }).isTargetMet).toBe(false);
  });
});

describe("result tables", () => {
  const results = new BenchResults();
  results.add("serf", "1 agent", [
    { metric: "start", value: 8.04 },
    { metric: "start", value: 7 },
    { metric: "start", value: 9 },
  ]);
  results.add("floor", "1 agent", [{ metric: "start", value: 32 }]);
  results.add("gossipd", "1 agent", [{ metric: "start", value: 48 }]);
  results.add("serf", "50 agents", [{ metric: "falseFailed", value: 0 }]);
  results.add("gossipd", "50 agents", [{ metric: "falseFailed", value: 2 }]);

  test("renders a Markdown table", () => {
    expect(markdownTable(results.rows())).toBe(
      [
        "| Metric | Setting | Unit | Serf | gossipd | x Serf | x Node.js | Target | Met |",
        "| --- | --- | --- | ---: | ---: | ---: | ---: | --- | --- |",
        "| Start-up until RPC is ready | 1 agent | ms | 8.04 (7.00-9.00) | 48.0 | 5.97 | 1.50 | ≤ 1.5 x Node.js | yes |",
        "| Five agents paused: healthy members marked failed | 50 agents |  | 0 | 2.00 | ∞ |  | ≤ 1 x Serf | no |",
        "",
      ].join("\n"),
    );
  });

  test("aligns the columns of the text table", () => {
    const [first = "", second = ""] = textTable(results.rows()).split("\n");
    expect(first.indexOf("gossipd")).toBe(second.indexOf("48.0"));
  });

  test.for([
    [0, "0"],
    [0.0123, "0.0123"],
    [0.5, "0.500"],
    [9.994, "9.99"],
    [47.3, "47.3"],
    [12_345.6, "12346"],
  ] as const)("formats %f as %s", ([value, text]) => {
    expect(formatNumber(value)).toBe(text);
  });

  test("formats a failure as one line", () => {
    const failure = results.fail("kill, 50 serf", new Error("timed out"));
    expect(formatFailures([failure])).toBe("FAILED kill, 50 serf: timed out\n");
  });
});

describe("agent output parsers", () => {
  test.for([
    ["[INFO] serf: EventMemberJoin: n7 127.0.1.7", { kind: "join", member: "n7" }],
    ["[INFO] serf: EventMemberFailed: n7 127.0.1.7", { kind: "failed", member: "n7" }],
    ["[INFO] serf: EventMemberLeave: n7 127.0.1.7", { kind: "leave", member: "n7" }],
    ["[INFO] serf: EventMemberLeave (forced): n7 127.0.1.7", { kind: "leave", member: "n7" }],
    ["[INFO] serf: EventMemberUpdate: n7", undefined],
    ["[INFO] agent: Received event: member-failed", undefined],
  ] as const)("parses the log line %s", ([line, change]) => {
    expect(parseChange(`2026/11/21 17:25:31 ${line}`)).toEqual(change);
  });

  const stamp = "LastUpdated: 2026-11-21 17:25:39.913212039 +0000 UTC m=+8.01";
  const dump = [
    `[2026-11-21 17:25:30 +0000 UTC][C] 'serf-agent.memberlist.udp.sent': Count: 9 Min: 31.000 Mean: 90.000 Max: 120.000 Stddev: 1.000 Sum: 810.000 ${stamp}`,
    `[2026-11-21 17:25:40 +0000 UTC][C] 'serf-agent.memberlist.udp.sent': Count: 20 Sum: 1800.500 ${stamp}`,
    `[2026-11-21 17:25:40 +0000 UTC][C] 'serf-agent.memberlist.tcp.sent': Count: 2 Sum: 700.000 ${stamp}`,
    `[2026-11-21 18:25:50 +0100 CET][C] 'serf-agent.memberlist.udp.sent': Count: 1 Sum: 93.000 ${stamp}`,
    `[2026-11-21 17:26:00 +0000 UTC][C] 'serf-agent.memberlist.udp.sent': Count: 5 Sum: 5.000 ${stamp}`,
    `[2026-11-21 17:25:40 +0000 UTC][S] 'serf-agent.memberlist.gossip': Count: 40 Sum: 1.018 ${stamp}`,
  ].join("\n");

  test("sums the traffic of the requested intervals only", () => {
    const from = Date.parse("2026-11-21T17:25:40Z");
    expect(parseTraffic(dump, from, from + 20_000)).toEqual({
      packets: 21,
      udpBytes: 1_893.5,
      tcpBytes: 700,
    });
  });

  test("parses RSS, PSS and private memory from smaps_rollup", () => {
    const text = [
      "55d0c0a00000-7ffd [rollup]",
      "Rss:               10240 kB",
      "Pss:                5120 kB",
      "Private_Clean:      1024 kB",
      "Private_Dirty:      2048 kB",
      "Anonymous:          4096 kB",
    ].join("\n");
    expect(parseMemory(text)).toEqual({ rss: 10, pss: 5, uss: 3, dirty: 2, anonymous: 4 });
    expect(() => parseMemory("")).toThrow("no Rss in smaps_rollup");
  });
});

describe("parsePeersOptions", () => {
  const names = ["start", "kill"];

  test("defaults to all scenarios, 10 and 50 agents, and two rounds", () => {
    expect(parsePeersOptions([], names)).toEqual({
      only: undefined,
      agents: [10, 50],
      rounds: 2,
      json: undefined,
      markdown: false,
    });
  });

  test("parses the selected scenarios and sorts the cluster sizes", () => {
    const args = ["--only", "kill,start", "--agents=30,5", "--rounds", "7", "--json", "all.json"];
    expect(parsePeersOptions(args, names)).toMatchObject({
      only: ["kill", "start"],
      agents: [5, 30],
      rounds: 7,
      json: "all.json",
    });
  });

  test.for([
    [["--only", "sleep"], "sleep is not one of start, kill"],
    [["--agents", "1"], '--agents: "1" is not a whole number from 2 to 250'],
    [["--rounds", "many"], '--rounds: "many" is not a whole number from 1 to 1000'],
  ] as const)("rejects the benchmark arguments %j", ([args, message]) => {
    expect(() => parsePeersOptions([...args], names)).toThrow(message);
  });
});
