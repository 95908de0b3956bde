import { describe, expect, test } from "vitest";
import {
  createAdvertiseAddressCheck,
  diagnoseNetworkPath,
  type NetworkPathDiagnostics,
} from "../../../src/agent/net/path-check.js";
import type { NetworkPathProbeResult } from "../../../src/agent/net/reachability-probe.js";
import { parseIp } from "../../../src/base/address.js";
import type { LogFields, StructuredLogger } from "../../../src/base/log.js";
import type { Bytes } from "../../../src/base/units.js";
import { EventHistory } from "../../../src/observe/event-history.js";
import type { PingOutcome } from "../../../src/observe/reachability.js";
import type { ProbeTimeoutObservation } from "../../../src/swim/observation.js";
import { SerfCluster } from "../../support/serf-cluster.js";

function ip(text: string): Bytes {
  const bytes = parseIp(text);
  if (bytes === undefined) throw new Error(`no address: ${text}`);
  return bytes;
}

function path(tcp: PingOutcome, udp: PingOutcome, seenAs?: string): NetworkPathProbeResult {
  const reach = { address: "10.0.0.2:7946", tcp, udp };
  return { reach, seenAs: seenAs === undefined ? undefined : ip(seenAs) };
}

function findings(probed: NetworkPathProbeResult, receivedUdp = false): NetworkPathDiagnostics {
  const advertised = { ip: ip("::ffff:172.17.0.2"), port: 7946 };
  const localIps = [ip("127.0.0.1"), ip("172.17.0.2"), ip("10.9.0.2")];
  return { ...probed, member: "b", advertised, localIps, receivedUdp };
}

describe("diagnoseNetworkPath", () => {
  test.for([
    ["answers", "answers", "192.0.2.7", false, /a different address \(NAT\)/],
    ["answers", "silent", "192.0.2.7", true, /a different address \(NAT\)/],
    ["answers", "silent", "10.9.0.2", false, /from a different local address/],
    ["answers", "answers", "172.17.0.2", false, /^inbound UDP to the advertised address/],
    ["answers", "answers", undefined, false, /^inbound UDP to the advertised address/],
    ["answers", "silent", "172.17.0.2", false, /^no UDP packets are arriving from a member/],
    ["answers", "silent", "172.17.0.2", true, /^outbound UDP to a member is blocked/],
    ["answers", "refused", undefined, true, /^outbound UDP to a member is blocked/],
  ] as const)(
    "diagnoses the network problem for tcp=%s, udp=%s, seenAs=%s, receivedUdp=%s",
    ([tcp, udp, seenAs, receivedUdp, pattern]) => {
      expect(diagnoseNetworkPath(findings(path(tcp, udp, seenAs), receivedUdp))?.message).toMatch(
        pattern,
      );
    },
  );

  test.for([
    ["answers", "answers", "172.17.0.2", true],
    ["silent", "silent", undefined, false],
    ["refused", "refused", undefined, false],
    ["mute", "answers", undefined, false],
  ] as const)(
    "reports no network problem for tcp=%s, udp=%s, seenAs=%s, receivedUdp=%s",
    ([tcp, udp, seenAs, receivedUdp]) => {
      expect(diagnoseNetworkPath(findings(path(tcp, udp, seenAs), receivedUdp))).toBeUndefined();
    },
  );

  test("includes the advertised and the observed address in the log fields", () => {
    const problem = diagnoseNetworkPath(findings(path("answers", "answers", "192.0.2.7")));
    const fields = { member: "b", advertised: "172.17.0.2:7946", seenAs: "192.0.2.7" };
    expect(problem?.fields).toEqual(fields);
  });
});

/** Creates a path check that records its probes and warnings. */
function setUpPathCheck(probed: NetworkPathProbeResult) {
  let now = 0;
  const chronicle = new EventHistory(() => ++now);
  const warnings: { fields: LogFields; message: string }[] = [];
  const probes: number[] = [];
  const noop = (): void => {};
  const log: StructuredLogger = {
    trace: noop,
    debug: noop,
    info: noop,
    error: noop,
    warn: (fields, message) => void warnings.push({ fields, message }),
  };
  const { serf } = new SerfCluster().add("a");
  const peer = { ...serf.local, address: { ip: ip("10.0.0.2"), port: 7946 } };
  const local = { ...serf.local, address: findings(probed).advertised };
  const member = (name: string) => (name === "gone" ? undefined : peer);
  const files = { tags: new Map(), keyring: undefined };
  createAdvertiseAddressCheck(
    { history: chronicle, files, log, serf: { local, member } },
    async () => {
      probes.push(now);
      return probed;
    },
  );
  const recordProbe = async (
    node: string,
    outcome: ProbeTimeoutObservation["outcome"] = "tcp",
  ): Promise<void> => {
    chronicle.observe({
      kind: "probe",
      node,
      outcome,
      took: 1_000,
      helpers: [],
      nacks: 0,
      tcp: "acked",
      unheard: false,
    });
    // Let the asynchronous diagnosis finish.
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { chronicle, probes, recordProbe, warnings };
}

const natPath = path("answers", "answers", "192.0.2.7");

test("warns once after two consecutive probes of a member are acked only over TCP", async () => {
  const { probes, recordProbe, warnings } = setUpPathCheck(natPath);
  await recordProbe("b");
  expect(probes).toEqual([]);
  await recordProbe("b");
  expect(warnings).toHaveLength(1);
  for (let round = 0; round < 5; round += 1) await recordProbe("c");
  expect({ probes: probes.length, warnings: warnings.length }).toEqual({ probes: 1, warnings: 1 });
});

test("resets the count of consecutive TCP-only acks when a UDP ack arrives", async () => {
  const { chronicle, probes, recordProbe } = setUpPathCheck(natPath);
  for (let round = 0; round < 5; round += 1) {
    await recordProbe("b");
    chronicle.observe({ kind: "acked", node: "b", rtt: 1 });
  }
  expect(probes).toEqual([]);
});

test("does not diagnose the network path after lost, late or indirectly acked probes", async () => {
  const { probes, recordProbe } = setUpPathCheck(natPath);
  for (const outcome of ["lost", "late", "helped"] as const) {
    for (let round = 0; round < 3; round += 1) await recordProbe("b", outcome);
  }
  expect(probes).toEqual([]);
});

test("stops diagnosing network paths after eight inconclusive attempts", async () => {
  const { probes, recordProbe, warnings } = setUpPathCheck(path("silent", "silent"));
  for (let round = 0; round < 100; round += 1) await recordProbe("b");
  expect(warnings).toEqual([]);
  expect(probes).toHaveLength(8);
});

test("does not diagnose a member that is no longer known", async () => {
  const { probes, recordProbe } = setUpPathCheck(natPath);
  for (let round = 0; round < 4; round += 1) await recordProbe("gone");
  expect(probes).toEqual([]);
});
