import { describe, expect, test } from "vitest";
import { parseIp } from "../../../src/base/cluster/address.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import type { ProbeTimeoutObservation, SwimObservation } from "../../../src/swim/observation.ts";
import type { AliveMessage, DeadMessage, SuspectMessage } from "../../../src/wire/swim-messages.ts";
import {
  makeAliveMessage,
  memberState,
  noBytes,
  SwimHarness,
} from "../../support/cluster/swim-host.ts";

/** A timing profile in which no probe starts during the test. */
const noProbes = { ...timingProfiles.lan, probeInterval: 1e9 };

/** Adds members m2, m3, ... and clears the observations recorded so far. */
function addPeers(peerCount: number, bench: SwimHarness): SwimHarness {
  const aliveMessages: AliveMessage[] = [];
  for (let number = 2; number < 2 + peerCount; number += 1)
    aliveMessages.push(makeAliveMessage(`m${number}`));
  if (aliveMessages.length > 0) bench.receive("10.0.0.2:7946", ...aliveMessages);
  bench.host.observations.length = 0;
  return bench;
}

/** Starts a node with `peerCount` peers and runs until it has pinged `target`. */
function startProbing(peerCount: number, changes = {}): { bench: SwimHarness; target: string } {
  const bench = addPeers(peerCount, SwimHarness.started(changes));
  const [ping] = bench.runUntilSent("ping").messages;
  const target = ping?.kind === "ping" ? ping.node : "";
  return { bench, target };
}

const addressOf = (name: string): string => `10.0.0.${name.slice(1)}:7946`;

const ack = { kind: "ack", seq: 1, payload: undefined } as const;

const suspect = (node: string, from: string, incarnation = 1): SuspectMessage => ({
  kind: "suspect",
  node,
  incarnation,
  from,
});

const dead = (node: string, from: string, incarnation = 1): DeadMessage => ({
  kind: "dead",
  node,
  incarnation,
  from,
});

/**
 * Returns the observations since the last call. Health changes are included only if `health` is
 * set.
 */
function takeObservations({ host }: SwimHarness, health = false): SwimObservation[] {
  const observations = host.observations.splice(0);
  return observations.filter(({ kind }) => health || kind !== "health");
}

function takeProbeReport(bench: SwimHarness): ProbeTimeoutObservation {
  const probes = takeObservations(bench).filter((observation) => observation.kind === "probe");
  expect(probes).toHaveLength(1);
  return probes[0] as ProbeTimeoutObservation;
}

describe("probe observations", () => {
  test("reports the RTT of a ping that is acked in time", () => {
    const { bench, target } = startProbing(5);
    bench.run(30);
    bench.receive(addressOf(target), ack);
    // The health score is already 0, so no health change is reported.
    expect(takeObservations(bench, true)).toEqual([{ kind: "acked", node: target, rtt: 30 }]);
    bench.run(900);
    expect(takeObservations(bench, true)).toEqual([]);
  });

  test('reports outcome "late" for a direct ack after the timeout', () => {
    const { bench, target } = startProbing(1);
    bench.run(700);
    bench.receive(addressOf(target), ack);
    expect(takeObservations(bench)).toEqual([
      {
        kind: "probe",
        node: target,
        outcome: "late",
        took: 700,
        helpers: [],
        nacks: 0,
        tcp: "untried",
        unheard: false,
      },
    ]);
  });

  test("reports a probe that succeeds through an indirect ack, along with the relays used", () => {
    const { bench, target } = startProbing(5);
    bench.run(600);
    const relay = target === "m3" ? "m4" : "m3";
    const requests = bench.takePackets().filter(({ messages }) => {
      return messages[0]?.kind === "indirect-ping";
    });
    const names = requests.map(({ to }) => `m${to.split(/[.:]/)[3]}`);
    bench.receive(addressOf(names[0] ?? relay), ack);
    const probe = takeProbeReport(bench);
    expect(probe).toMatchObject({ node: target, outcome: "helped", took: 600 });
    expect(probe.helpers.toSorted()).toEqual(names.toSorted());
    expect(probe.helpers).toHaveLength(3);
  });

  test('reports outcome "tcp" if only the TCP ping is acked', () => {
    const { bench, target } = startProbing(1);
    bench.run(500);
    bench.reply(bench.takeDial()?.stream ?? 0, ack);
    expect(takeObservations(bench)).toEqual([]);
    bench.run(500);
    expect(takeProbeReport(bench)).toMatchObject({ node: target, outcome: "tcp", tcp: "acked" });
  });

  test("reports a lost probe with its nack count before the resulting suspicion", () => {
    const { bench, target } = startProbing(5);
    bench.run(900);
    bench.receive("10.0.0.99:7946", { kind: "nack", seq: 1 }, { kind: "nack", seq: 1 });
    bench.run(100);
    const [probe, suspicion] = takeObservations(bench);
    expect(probe).toMatchObject({ kind: "probe", outcome: "lost", took: 1_000, nacks: 2 });
    expect(suspicion).toEqual({
      kind: "suspected",
      node: target,
      by: "me",
      incarnation: 1,
      unheard: false,
    });
  });

  test("records that other packets arrived from the target during a failed probe", () => {
    const { bench, target } = startProbing(5);
    bench.run(300);
    bench.receive(addressOf(target), { kind: "nack", seq: 1 });
    bench.run(700);
    expect(takeProbeReport(bench)).toMatchObject({ node: target, outcome: "lost", heard: true });
  });

  test("attributes packets received during a failed probe to a target that advertises an IPv4-mapped address", () => {
    const mappedAlive = { ...makeAliveMessage("m2"), ip: parseIp("::ffff:10.0.0.2") as Uint8Array };
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:7946", mappedAlive);
    bench.runUntilSent("ping");
    bench.run(300);
    bench.receive(addressOf("m2"), { kind: "nack", seq: 1 });
    bench.run(700);
    expect(takeProbeReport(bench)).toMatchObject({ node: "m2", outcome: "lost", heard: true });
  });

  test.for([true, false])(
    "flags the local node as isolated if no packet arrived during a failed probe (isolation check: %s)",
    (isolation) => {
      const { bench } = startProbing(5, { isolation });
      bench.run(1_000);
      const [probe, suspicion] = takeObservations(bench);
      expect(probe).toMatchObject({ kind: "probe", unheard: true });
      expect(suspicion).toMatchObject({ kind: "suspected", unheard: isolation });
    },
  );

  const connections: [
    string,
    ProbeTimeoutObservation["tcp"],
    (bench: SwimHarness, stream: number) => void,
  ][] = [
    [
      "connects but gets no response",
      "silent",
      ({ swim }, stream) => swim.streams.handleConnect(stream),
    ],
    [
      "connects and is reset",
      "closed",
      ({ now, swim }, stream) => {
        swim.streams.handleConnect(stream);
        swim.streams.handleClose(now, stream, "connection reset by peer");
      },
    ],
    [
      "connects and is closed by the peer",
      "closed",
      ({ now, swim }, stream) => {
        swim.streams.handleConnect(stream);
        swim.streams.handleClose(now, stream, undefined);
      },
    ],
    [
      "is refused",
      "refused",
      ({ now, swim }, stream) => swim.streams.handleClose(now, stream, "connection refused", true),
    ],
    [
      "has no route to the host",
      "unreachable",
      ({ now, swim }, stream) => swim.streams.handleClose(now, stream, "no route to host"),
    ],
    ["never connects", "unreachable", () => {}],
  ];

  test.for(connections)("classifies a TCP connection that %s as %s", ([, tcp, simulate]) => {
    const { bench } = startProbing(1);
    bench.run(500);
    simulate(bench, bench.takeDial()?.stream ?? 0);
    bench.run(500);
    expect(takeProbeReport(bench)).toMatchObject({ outcome: "lost", tcp });
  });

  test("reports timer lag only if it is at least 20 ms", () => {
    const delays = [0, 19, 140].map((late) => {
      const { bench } = startProbing(1);
      bench.run(490);
      bench.now += 10 + late;
      bench.host.timers.runDue(bench.now);
      bench.run(1_000);
      const { delay } = takeProbeReport(bench);
      return delay;
    });
    expect(delays).toEqual([undefined, undefined, 140]);
  });

  test("reports the lag of the timer that ends the probe", () => {
    const { bench } = startProbing(1);
    bench.run(990);
    bench.now += 10 + 140;
    bench.host.timers.runDue(bench.now);
    expect(takeProbeReport(bench)).toMatchObject({ outcome: "lost", delay: 140 });
  });

  test("reports no TCP ping attempt if the ack arrives while the TCP connection is still being established", () => {
    const { bench, target } = startProbing(1);
    bench.run(600);
    bench.receive(addressOf(target), ack);
    expect(takeProbeReport(bench)).toMatchObject({ outcome: "late", tcp: "untried" });
  });

  test("reports no TCP ping attempt for a protocol 2 member, which does not support TCP pings", () => {
    const bench = SwimHarness.started();
    bench.receive(
      "10.0.0.2:7946",
      makeAliveMessage("m2", { versions: Uint8Array.of(1, 2, 2, 2, 5, 5) }),
    );
    bench.runUntilSent("ping");
    bench.host.observations.length = 0;
    bench.run(1_000);
    expect(takeProbeReport(bench)).toMatchObject({ outcome: "lost", tcp: "untried" });
  });
});

describe("suspicion observations", () => {
  const setup = (peerCount: number): SwimHarness =>
    addPeers(peerCount, SwimHarness.started({ timing: noProbes }));

  test("reports the first accuser and each further accuser once, up to 15", () => {
    const bench = setup(2);
    bench.receive("10.0.0.3:7946", suspect("m2", "m3"), suspect("m2", "m3"), suspect("m2", "m4"));
    expect(takeObservations(bench)).toEqual([
      { kind: "suspected", node: "m2", by: "m3", incarnation: 1, unheard: false },
      { kind: "confirmed", node: "m2", by: "m4", confirmations: 1 },
    ]);
    for (let number = 5; number < 60; number += 1) {
      bench.receive("10.0.0.3:7946", suspect("m2", `m${number}`));
    }
    expect(takeObservations(bench)).toHaveLength(14);
  });

  test("records that a suspicion was learned through a push/pull", () => {
    const bench = setup(2);
    const state = memberState("m2", { state: "dead" });
    bench.request({ kind: "push-pull", join: false, members: [state], userState: noBytes });
    expect(takeObservations(bench)).toMatchObject([
      { kind: "suspected", node: "m2", by: "me", exchanged: true },
    ]);
  });

  test("reports a refutation with the duration of the suspicion", () => {
    const bench = setup(2);
    bench.receive("10.0.0.3:7946", suspect("m2", "m3"));
    bench.run(1_234);
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2", { incarnation: 2 }));
    const [, cleared, ...rest] = takeObservations(bench);
    expect(cleared).toEqual({
      kind: "cleared",
      node: "m2",
      why: "refuted",
      incarnation: 2,
      after: 1_234,
    });
    expect(rest).toEqual([]);
  });

  test("reports a suspicion as cleared when isolation ends", () => {
    const { bench, target } = startProbing(5, { isolation: true });
    bench.run(1_000);
    takeObservations(bench);
    bench.run(500);
    bench.receive("10.0.0.99:7946", { kind: "nack", seq: 1 });
    const cleared = takeObservations(bench).filter(({ kind }) => kind === "cleared");
    expect(cleared).toEqual([
      { kind: "cleared", node: target, why: "we were cut off", incarnation: 1, after: 500 },
    ]);
  });

  test("reports a local suspicion timeout with the number of confirmations", () => {
    const bench = addPeers(9, SwimHarness.started());
    bench.receive("10.0.0.3:7946", suspect("m2", "m3"), suspect("m2", "m4"), suspect("m2", "m5"));
    bench.run(4_000);
    const last = takeObservations(bench).findLast(
      (observation) => "node" in observation && observation.node === "m2",
    );
    expect(last).toMatchObject({ kind: "gone", state: "failed", by: "me", why: "timeout" });
    expect(last).toMatchObject({ incarnation: 1, confirmations: expect.toSatisfy((n) => n >= 2) });
  });

  test("waits for the timeout if a host only refuses connections", () => {
    const bench = addPeers(1, SwimHarness.started({ refusals: true }));
    for (let time = 0; time < 6_000; time += 5) {
      const { stream } = bench.takeDial() ?? { stream: 0 };
      bench.swim.streams.handleClose(bench.now, stream, "connection refused", true);
      bench.run(5);
    }
    const gone = takeObservations(bench).filter(({ kind }) => kind === "gone");
    expect(gone).toMatchObject([{ node: "m2", state: "failed", by: "me", why: "timeout" }]);
  });
});

describe("membership observations", () => {
  const setup = (): SwimHarness => addPeers(3, SwimHarness.started({ timing: noProbes }));

  test("reports a new member once", () => {
    const bench = setup();
    bench.receive(
      "10.0.0.2:7946",
      makeAliveMessage("m9"),
      makeAliveMessage("m9", { incarnation: 2 }),
    );
    expect(takeObservations(bench)).toEqual([
      { kind: "appeared", node: "m9", address: "10.0.0.9:7946", incarnation: 1 },
    ]);
  });

  test.for([
    { by: "m3", state: "failed" },
    { by: "m2", state: "left" },
  ])(
    "reports member m2 as $state when $by sends a dead message about it, and reports its rejoin",
    ({ by, state }) => {
      const bench = setup();
      bench.receive("10.0.0.3:7946", dead("m2", by));
      const gone = { kind: "gone", node: "m2", state, by, why: "told", incarnation: 1 };
      expect(takeObservations(bench)).toEqual([{ ...gone, confirmations: 0 }]);
      bench.receive("10.0.0.2:7946", makeAliveMessage("m2", { incarnation: 2 }));
      const appeared = { kind: "appeared", node: "m2", address: "10.0.0.2:7946", before: state };
      expect(takeObservations(bench)).toEqual([{ ...appeared, incarnation: 2 }]);
    },
  );

  test("reports the old and new address of a left member that rejoins elsewhere", () => {
    const bench = setup();
    bench.receive("10.0.0.3:7946", dead("m2", "m2"));
    takeObservations(bench);
    const elsewhere = { ip: Uint8Array.of(10, 0, 0, 77), incarnation: 2 };
    bench.receive("10.0.0.77:7946", makeAliveMessage("m2", elsewhere));
    expect(takeObservations(bench)).toMatchObject([
      { kind: "appeared", address: "10.0.0.77:7946", before: "left", from: "10.0.0.2:7946" },
    ]);
  });

  test("reports an address change of an alive member", () => {
    const bench = setup();
    const elsewhere = { ip: Uint8Array.of(10, 0, 0, 77), incarnation: 2 };
    bench.receive("10.0.0.77:7946", makeAliveMessage("m2", elsewhere));
    bench.run(1_000);
    expect(takeObservations(bench)).toEqual([
      {
        kind: "moved",
        node: "m2",
        from: "10.0.0.2:7946",
        to: "10.0.0.77:7946",
        incarnation: 2,
      },
    ]);
  });

  test.for([
    { claim: suspect("me", "m2"), of: "suspect" },
    { claim: dead("me", "m2"), of: "dead" },
  ])(
    "reports the refutation of a $of message and the resulting health score change",
    ({ claim, of }) => {
      const bench = setup();
      bench.receive("10.0.0.2:7946", claim, claim);
      expect(takeObservations(bench, true)).toEqual([
        { kind: "accused", node: "me", by: "m2", of, incarnation: 1 },
        { kind: "health", node: "me", score: 1 },
      ]);
    },
  );

  test("records that an accusation against the local node arrived through a push/pull", () => {
    const bench = setup();
    const state = memberState("me", {
      ip: Uint8Array.of(10, 0, 0, 1),
      state: "suspect",
      incarnation: 1,
    });
    bench.request({ kind: "push-pull", join: false, members: [state], userState: noBytes });
    expect(takeObservations(bench)).toMatchObject([{ kind: "accused", by: "me", exchanged: true }]);
  });

  test("reports the local node's own leave", () => {
    const bench = setup();
    bench.swim.leave(0, 5_000, () => {});
    expect(takeObservations(bench)).toMatchObject([
      { kind: "gone", node: "me", state: "left", by: "me", why: "told" },
    ]);
  });
});

test("reports the health score only when it changes", () => {
  const bench = addPeers(1, SwimHarness.started());
  bench.run(5_500);
  const scores = takeObservations(bench, true).flatMap((observation) =>
    observation.kind === "health" ? [observation.score] : [],
  );
  expect(scores.length).toBeGreaterThan(1);
  expect(scores).toEqual(scores.map((_, index) => index + 1));
});
