import { describe, expect, test } from "vitest";
import {
  createAdvertiseAddressCheck,
  diagnoseNetworkPath,
  type NetworkPathDiagnostics,
} from "../../../../../src/agent/net/diagnosis/path-check.ts";
import type { LogFields, StructuredLogger } from "../../../../../src/base/log.ts";
import { EventHistory } from "../../../../../src/observe/event-history.ts";
import type {
  AddressDiagnosis,
  PathDiagnosis,
  PingOutcome,
} from "../../../../../src/observe/reachability.ts";
import type { ProbeTimeoutObservation } from "../../../../../src/swim/observation.ts";
import { SerfCluster } from "../../../../support/cluster/serf-cluster.ts";

type Path = Required<PathDiagnosis>;

function path(tcp: PingOutcome, udp: PingOutcome, verdict: AddressDiagnosis["verdict"]): Path {
  return {
    reach: { address: "10.0.0.2:7946", tcp, udp },
    local: { verdict, advertised: "172.17.0.2:7946", seenAs: "192.0.2.7" },
  };
}

function findings(probed: Path, receivedUdp = false): NetworkPathDiagnostics {
  return { ...probed, member: "b", receivedUdp, hasRefuted: false, othersRespond: false };
}

describe("diagnoseNetworkPath", () => {
  test.for([
    ["answers", "answers", "nat", false, /a different address \(NAT\)/],
    ["answers", "silent", "nat", true, /a different address \(NAT\)/],
    ["answers", "silent", "other-network", false, /from a different local address/],
    ["answers", "answers", "foreign", false, /from a different local address/],
    ["answers", "answers", "self", true, /this agent probes itself/],
    ["answers", "answers", "correct", false, /^inbound UDP to the advertised address/],
    ["answers", "answers", "unknown", false, /^inbound UDP to the advertised address/],
    ["answers", "silent", "correct", false, /^no UDP packets are arriving from a member/],
    ["answers", "silent", "correct", true, /^outbound UDP to a member is blocked/],
    ["answers", "refused", "unknown", true, /^outbound UDP to a member is blocked/],
  ] as const)(
    "diagnoses the network problem for tcp=%s, udp=%s, verdict=%s, receivedUdp=%s",
    ([tcp, udp, verdict, receivedUdp, pattern]) => {
      expect(diagnoseNetworkPath(findings(path(tcp, udp, verdict), receivedUdp))?.message).toMatch(
        pattern,
      );
    },
  );

  test.for([
    ["answers", "answers", "correct", true],
    ["silent", "silent", "unknown", false],
    ["refused", "refused", "unknown", false],
    ["mute", "answers", "unknown", false],
  ] as const)(
    "reports no network problem for tcp=%s, udp=%s, verdict=%s, receivedUdp=%s",
    ([tcp, udp, verdict, receivedUdp]) => {
      expect(diagnoseNetworkPath(findings(path(tcp, udp, verdict), receivedUdp))).toBeUndefined();
    },
  );

  test("includes the advertised and the observed address in the log fields", () => {
    const problem = diagnoseNetworkPath(findings(path("answers", "answers", "nat")));
    const fields = { member: "b", advertised: "172.17.0.2:7946", seenAs: "192.0.2.7" };
    expect(problem?.fields).toEqual(fields);
  });
});

/** Creates a path check that records its probes and warnings. */
function setUpPathCheck(probed: Path, peers: readonly string[] = []) {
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
  const member = (name: string) => (name === "gone" ? undefined : serf.local);
  const members = () => [serf.local, ...peers.map((name) => ({ ...serf.local, name }))];
  createAdvertiseAddressCheck(
    { history: chronicle, log, serf: { local: serf.local, member, members } },
    {
      probePeer: async () => {
        probes.push(now);
        return probed;
      },
      probeSeeds: async () => [],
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

const natPath = path("answers", "answers", "nat");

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
  const { probes, recordProbe, warnings } = setUpPathCheck(path("silent", "silent", "unknown"));
  for (let round = 0; round < 100; round += 1) await recordProbe("b");
  expect(warnings).toEqual([]);
  expect(probes).toHaveLength(8);
});

test("does not diagnose a member that is no longer known", async () => {
  const { probes, recordProbe } = setUpPathCheck(natPath);
  for (let round = 0; round < 4; round += 1) await recordProbe("gone");
  expect(probes).toEqual([]);
});

const refutation = {
  kind: "cleared",
  node: "b",
  why: "refuted",
  incarnation: 1,
  after: 1,
} as const;

test.for([
  [path("answers", "answers", "self"), /this agent probes itself/],
  [path("unreachable", "silent", "unknown"), /has never responded at its advertised address/],
] as const)(
  "warns about a member that refutes suspicions but has never acked (%#)",
  async ([probed, pattern]) => {
    const { chronicle, recordProbe, warnings } = setUpPathCheck(probed);
    await recordProbe("b", "lost");
    chronicle.observe(refutation);
    await recordProbe("b", "lost");
    expect(warnings).toEqual([
      {
        fields: { member: "b", address: "10.0.0.2:7946" },
        message: expect.stringMatching(pattern),
      },
    ]);
  },
);

test("does not blame the address of a flapping member that has acked before", async () => {
  const { chronicle, probes, recordProbe } = setUpPathCheck(path("silent", "silent", "unknown"));
  chronicle.observe({ kind: "acked", node: "b", rtt: 1 });
  for (let round = 0; round < 3; round += 1) {
    await recordProbe("b", "lost");
    chronicle.observe(refutation);
  }
  expect(probes).toEqual([]);
});

test.for(["correct", "nat", "other-network", "foreign"] as const)(
  "names the peer instead of advising -advertise if another member acks (verdict=%s)",
  async (verdict) => {
    const probed = path("answers", "answers", verdict);
    const { chronicle, recordProbe, warnings } = setUpPathCheck(probed, ["b", "c"]);
    // The last probe of one round and the first of the next can have the same target.
    await recordProbe("b");
    await recordProbe("b");
    chronicle.observe({ kind: "acked", node: "c", rtt: 1 });
    await recordProbe("b");
    expect(warnings).toMatchObject([
      { fields: { member: "b" }, message: expect.stringMatching(/^a member does not respond/) },
    ]);
  },
);

test("reports its own blocked UDP once no member has acked for a whole probe round", async () => {
  const probed = path("answers", "answers", "correct");
  const { chronicle, recordProbe, warnings } = setUpPathCheck(probed, ["b", "c"]);
  chronicle.observe({ kind: "acked", node: "c", rtt: 1 });
  for (const name of ["b", "c", "b", "c", "b"]) await recordProbe(name);
  expect(warnings).toMatchObject([{ message: expect.stringMatching(/^inbound UDP/) }]);
});
