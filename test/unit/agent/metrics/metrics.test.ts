import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { throwConfigError } from "../../../../src/agent/config/config-errors.ts";
import { parseMetricSinkAddresses } from "../../../../src/agent/metrics/metric-servers.ts";
import { type MetricSink, MetricsAggregator } from "../../../../src/agent/metrics/metrics.ts";

/** 2026-11-21 14:22:40 UTC, which is the start of an interval. */
const startTime = Date.UTC(2026, 10, 21, 14, 22, 40);

class RecordingSink implements MetricSink {
  text = "";
  write(line: string): void {
    this.text += line;
  }
  close(): void {}
}

class Harness {
  time = startTime;
  readonly lines = new RecordingSink();
  readonly metrics: MetricsAggregator;

  constructor(hasSink = false) {
    this.metrics = new MetricsAggregator({
      sinks: hasSink ? [this.lines] : [],
      hostName: "vm",
      clock: () => this.time,
      startedAt: startTime - 1_000,
    });
  }
}

beforeEach(() => {
  vi.stubEnv("TZ", "UTC");
});

afterEach(() => {
  vi.unstubAllEnvs();
});

test("dumps metrics in the go-metrics format", () => {
  const harness = new Harness();
  const { metrics } = harness;
  harness.time = startTime + 5_987.5;
  metrics.gauge("runtime.sys_bytes", 18_005_008);
  metrics.count("memberlist.msg.alive", 1, 2);
  for (const value of [1.224, 2.236]) metrics.sample("memberlist.probeNode", value);
  for (const _ of "four") metrics.sample("serf.msgs.sent", 33);
  metrics.count("memberlist.tcp.sent", 220);
  harness.time = startTime + 10_000;
  metrics.count("still running");
  const updated = "LastUpdated: 2026-11-21 14:22:45.9875 +0000 UTC m=+6.987500000";
  expect(metrics.dump().split("\n")).toEqual([
    "[2026-11-21 14:22:40 +0000 UTC][G] 'serf-agent.runtime.sys_bytes': 18005008.000",
    `[2026-11-21 14:22:40 +0000 UTC][C] 'serf-agent.memberlist.msg.alive': Count: 2 Sum: 2.000 ${updated}`,
    `[2026-11-21 14:22:40 +0000 UTC][C] 'serf-agent.memberlist.tcp.sent': Count: 1 Sum: 220.000 ${updated}`,
    `[2026-11-21 14:22:40 +0000 UTC][S] 'serf-agent.memberlist.probeNode': Count: 2 Min: 1.224 Mean: 1.730 Max: 2.236 Stddev: 0.716 Sum: 3.460 ${updated}`,
    `[2026-11-21 14:22:40 +0000 UTC][S] 'serf-agent.serf.msgs.sent': Count: 4 Sum: 132.000 ${updated}`,
    "",
  ]);
});

test.for([
  { zone: "Europe/Berlin", shown: "[2026-11-21 15:22:40 +0100 CET]" },
  { zone: "Asia/Kolkata", shown: "[2026-11-21 19:52:40 +0530 +0530]" },
  { zone: "America/Sao_Paulo", shown: "[2026-11-21 11:22:40 -0300 -03]" },
])("formats dump times in the local time zone $zone", ({ zone, shown }) => {
  vi.stubEnv("TZ", zone);
  const harness = new Harness();
  harness.metrics.gauge("g", 1);
  harness.time += 10_000;
  expect(harness.metrics.dump()).toContain(shown);
});

test("keeps the last five completed intervals and skips empty ones", () => {
  const harness = new Harness();
  for (let index = 0; index < 8; index += 1) {
    harness.metrics.gauge("g", index);
    harness.time += index === 3 ? 30_000 : 10_000;
  }
  harness.metrics.gauge("g", 8);
  const values = [...harness.metrics.dump().matchAll(/: (\d)\.000\n/g)].map(([, value]) => value);
  expect(values).toEqual(["3", "4", "5", "6", "7"]);
});

test("tracks at most 4,096 names per metric type and interval", () => {
  const harness = new Harness();
  for (let index = 0; index < 5_000; index += 1) harness.metrics.count(`serf.events.${index}`);
  harness.metrics.count("serf.events.7");
  harness.time += 10_000;
  const lines = harness.metrics.dump().trimEnd().split("\n");
  expect(lines).toHaveLength(4_096);
  expect(lines.find((line) => line.includes(".events.7'"))).toContain("Count: 2 Sum: 2.000");
});

test("formats values with six decimals and adds the host name to gauge names only", () => {
  const { lines, metrics } = new Harness(true);
  metrics.count("agent.ipc.accept");
  metrics.count("agent.ipc.command", 1, 4);
  metrics.count("memberlist.udp.sent", 135);
  metrics.sample("memberlist.probeNode", 2.2368674);
  metrics.gauge("runtime.alloc_bytes", 1_878_816);
  expect(lines.text.split("\n")).toEqual([
    "serf-agent.agent.ipc.accept:1.000000|c",
    "serf-agent.agent.ipc.command:4.000000|c",
    "serf-agent.memberlist.udp.sent:135.000000|c",
    "serf-agent.memberlist.probeNode:2.236867|ms",
    "serf-agent.vm.runtime.alloc_bytes:1878816.000000|g",
    "",
  ]);
});

test("replaces whitespace and statsd delimiters in metric names", () => {
  const harness = new Harness(true);
  harness.metrics.sample("agent.invoke.echo a:b | tee\n/x", 1);
  expect(harness.lines.text).toBe("serf-agent.agent.invoke.echo_a_b___tee_/x:1.000000|ms\n");
  harness.time += 10_000;
  expect(harness.metrics.dump()).toContain("'serf-agent.agent.invoke.echo_a:b_|_tee_/x'");
});

test.for([
  { address: "localhost", fault: "address localhost: missing port in address" },
  { address: "localhost:nowhere", fault: "address tcp/nowhere: unknown port" },
  { address: "10.0.0.1:0", fault: "address 10.0.0.1:0: invalid port" },
  { address: "10.0.0.1:99999", fault: "address 99999: invalid port" },
  { address: ":::", fault: "address :::: too many colons in address" },
])("rejects the metrics server address $address", ({ address, fault }) => {
  expect(() =>
    parseMetricSinkAddresses({ statsdAddr: address, statsiteAddr: "" }, throwConfigError),
  ).toThrow(`Invalid statsd_addr: ${fault}`);
  expect(() =>
    parseMetricSinkAddresses({ statsdAddr: "", statsiteAddr: address }, throwConfigError),
  ).toThrow(`Invalid statsite_addr: ${fault}`);
});

test("parses metrics servers given by IP address or with an empty host", () => {
  expect(
    parseMetricSinkAddresses({ statsdAddr: "[::1]:8125", statsiteAddr: ":8126" }, throwConfigError),
  ).toEqual({
    statsd: { host: "::1", ip: "::1", port: 8_125 },
    statsite: { host: "localhost", ip: undefined, port: 8_126 },
  });
});
