import { describe, expect, test } from "vitest";
import { bytesEqual } from "../../../src/base/cluster/address.ts";
import { type SwimConfig, timingProfiles } from "../../../src/swim/config.ts";
import type { StreamId } from "../../../src/swim/host.ts";
import type {
  AckMessage,
  IndirectPingMessage,
  PingMessage,
} from "../../../src/wire/swim-messages.ts";
import {
  deliver,
  makeSuspectMessage,
  quietTiming,
  startQuietNode,
  takeMessages,
} from "../../support/cluster/swim-fixtures.ts";
import { makeAliveMessage, type SentPacket, SwimHarness } from "../../support/cluster/swim-host.ts";

/** Starts a node with peers m2, m3, ... and runs until it has sent its first ping. */
function startProbing(peerCount: number): {
  bench: SwimHarness;
  ping: PingMessage;
  packet: SentPacket;
} {
  const bench = SwimHarness.started();
  for (let number = 2; number < 2 + peerCount; number += 1) {
    bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  const packet = bench.runUntilSent("ping");
  bench.delegate.events.length = 0;
  return { bench, packet, ping: packet.messages[0] as PingMessage };
}

const ack = (seq: number, payload?: Uint8Array): AckMessage => ({ kind: "ack", seq, payload });

function indirectPings(packets: readonly SentPacket[]): IndirectPingMessage[] {
  return packets.flatMap(({ messages }) => messages.filter((m) => m.kind === "indirect-ping"));
}

describe("direct ping", () => {
  test("includes the target's name and the local address in a ping", () => {
    const { ping, packet } = startProbing(1);
    expect(packet.to).toBe("10.0.0.2:7946");
    expect(ping).toMatchObject({ seq: 1, node: "m2", sourcePort: 7_946, sourceNode: "me" });
    expect(bytesEqual(ping.sourceIp, Uint8Array.of(10, 0, 0, 1))).toBe(true);
  });

  test("piggybacks broadcasts after the ping and adds no checksum", () => {
    const bench = SwimHarness.started({ timing: { ...timingProfiles.lan, gossipInterval: 1e9 } });
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    const packet = bench.runUntilSent("ping");
    expect(packet.checksum).toBe(false);
    expect(packet.messages.map(({ kind }) => kind)).toEqual(["ping", "alive", "alive"]);
  });

  test("reports the RTT and sends no ping-req if the ping is acked in time", () => {
    const { bench } = startProbing(5);
    bench.run(30);
    bench.receive("10.0.0.2:7946", ack(1, new TextEncoder().encode("coordinate")));
    expect(bench.delegate.events).toEqual([expect.stringMatching(/^rtt m\d 30 coordinate$/)]);
    bench.run(700);
    expect(indirectPings(bench.takePackets())).toEqual([]);
  });

  test("ignores duplicate and unexpected acks", () => {
    const { bench } = startProbing(1);
    bench.receive("10.0.0.2:7946", ack(7), ack(1), ack(1));
    expect(bench.delegate.events).toEqual(["rtt m2 0 nothing"]);
  });
});

describe("ping timeout", () => {
  test("sends a ping-req with the same sequence number to three relays after the probe timeout", () => {
    const { bench, ping } = startProbing(6);
    bench.run(499);
    expect(indirectPings(bench.takePackets())).toEqual([]);
    bench.run(1);
    const packets = bench.takePackets();
    const requests = indirectPings(packets);
    expect(requests).toHaveLength(3);
    const target = bench.swim.members.get(ping.node);
    for (const request of requests) {
      expect(request).toMatchObject({ seq: ping.seq, node: ping.node, nack: true });
      expect(request).toMatchObject({ targetIp: target?.address.ip, targetPort: 7_946 });
      expect(request).toMatchObject({ sourcePort: 7_946, sourceNode: "me" });
    }
    const relayPackets = packets.filter((packet) => indirectPings([packet]).length > 0);
    expect(new Set(relayPackets.map(({ to }) => to)).size).toBe(3);
    expect(relayPackets.every(({ checksum }) => !checksum)).toBe(true);
    const number = ping.node.slice(1);
    expect(relayPackets.map(({ to }) => to)).not.toContain(`10.0.0.${number}:7946`);
    expect(relayPackets.map(({ to }) => to)).not.toContain("10.0.0.1:7946");
  });

  test("sends a TCP ping after the probe timeout", () => {
    const { bench, ping } = startProbing(1);
    bench.run(500);
    const dial = bench.takeDial();
    expect(dial).toMatchObject({ to: "10.0.0.2:7946", message: { kind: "ping", seq: ping.seq } });
  });

  test("suspects the target at the end of the probe interval", () => {
    const { bench } = startProbing(1);
    bench.run(999);
    expect(bench.view()).toMatchObject({ m2: "alive 1" });
    bench.run(1);
    expect(bench.view()).toMatchObject({ m2: "suspect 1" });
    expect(bench.host.lines).toContain("debug Failed UDP ping: m2 (timeout reached)");
    expect(bench.host.lines).toContain("info Suspect m2 has failed, no acks received");
    expect(bench.swim.counters.probesFailed).toBe(1);
    const messages = bench.runUntilSent("ping").messages;
    expect(messages).toContainEqual({ kind: "suspect", node: "m2", incarnation: 1, from: "me" });
  });

  test("counts a probe as successful on an indirect ack but records no RTT sample", () => {
    const { bench } = startProbing(6);
    bench.run(600);
    bench.receive("10.0.0.9:7946", ack(1));
    bench.run(300);
    expect(bench.delegate.events).toEqual([]);
    expect(bench.swim.counters.probesFailed).toBe(0);
    expect(Object.values(bench.view())).not.toContain("suspect 1");
  });

  test("counts a probe as successful but logs a warning if only the TCP ping is acked", () => {
    const { bench, ping } = startProbing(1);
    bench.run(500);
    const dial = bench.takeDial();
    bench.reply(dial?.stream ?? 0, ack(ping.seq));
    bench.run(500);
    expect(bench.view()).toMatchObject({ m2: "alive 1" });
    expect(bench.host.lines).toContain(
      "warn Was able to connect to m2 but other probes failed, network may be misconfigured",
    );
  });

  test("fails the probe if the TCP ack has the wrong sequence number", () => {
    const { bench, ping } = startProbing(1);
    bench.run(500);
    bench.reply(bench.takeDial()?.stream ?? 0, ack(ping.seq + 1));
    bench.run(500);
    expect(bench.view()).toMatchObject({ m2: "suspect 1" });
  });

  test("does not suspect a target whose incarnation increased during the probe", () => {
    const { bench } = startProbing(1);
    bench.run(700);
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2", { incarnation: 2 }));
    bench.run(300);
    expect(bench.view()).toMatchObject({ m2: "alive 2" });
  });

  test("uses neither nacks nor TCP pings with protocol 2 members", () => {
    const bench = SwimHarness.started();
    const versions = Uint8Array.of(1, 2, 2, 2, 5, 5);
    for (const name of ["m2", "m3"]) {
      bench.receive("10.0.0.2:7946", makeAliveMessage(name, { versions }));
    }
    bench.runUntilSent("ping");
    bench.run(500);
    const outputs = bench.host.outputs.map(({ kind }) => kind);
    expect(outputs).not.toContain("dial");
    expect(indirectPings(bench.takePackets())).toMatchObject([{ nack: false }]);
  });
});

describe("local health", () => {
  test.for([
    { others: 1, nacks: 0, health: 1, why: "there are no relays" },
    { others: 6, nacks: 0, health: 3, why: "no relay sends a nack" },
    { others: 6, nacks: 2, health: 1, why: "one of three relays sends no nack" },
    { others: 6, nacks: 3, health: 0, why: "all relays send a nack" },
  ])(
    "has health score $health after a failed probe when $why",
    ({ others: peerCount, nacks, health }) => {
      const { bench, ping } = startProbing(peerCount);
      bench.run(900);
      for (let count = 0; count < nacks; count += 1) {
        bench.receive("10.0.0.9:7946", { kind: "nack", seq: ping.seq });
      }
      bench.run(100);
      expect(bench.swim.counters.probesFailed).toBe(1);
      expect(bench.swim.healthScore).toBe(health);
    },
  );

  test("scales the probe interval but not the probe timeout by the health score, and decrements the score on an ack", () => {
    const { bench } = startProbing(6);
    bench.run(1_000);
    expect(bench.swim.healthScore).toBe(3);
    const { seq, node } = bench.runUntilSent("ping").messages[0] as PingMessage;
    bench.run(500);
    expect(indirectPings(bench.takePackets())).toHaveLength(3);
    bench.run(3_499);
    expect(bench.view()[node]).toBe("alive 1");
    expect(bench.swim.counters.probesDegraded).toBe(1);
    bench.receive("10.0.0.9:7946", ack(seq));
    expect(bench.swim.healthScore).toBe(2);
  });

  test("skips probe ticks during an extended probe and starts the next probe as soon as it ends", () => {
    const { bench } = startProbing(6);
    bench.run(1_000);
    expect(bench.swim.counters.probes).toBe(2);
    bench.run(3_999);
    expect(bench.swim.counters.probes).toBe(2);
    bench.run(1);
    expect(bench.swim.counters.probes).toBe(3);
  });
});

test("bundles only the suspect message with a ping to a suspect, and adds a checksum", () => {
  const bench = SwimHarness.started();
  bench.receive("10.0.0.3:7946", makeAliveMessage("m2"), {
    kind: "suspect",
    node: "m2",
    incarnation: 1,
    from: "m3",
  });
  expect(bench.swim.queuedBroadcasts).toBe(2);
  const packet = bench.runUntilSent("ping");
  expect(packet.checksum).toBe(true);
  expect(packet.messages).toEqual([
    expect.objectContaining({ kind: "ping", node: "m2" }),
    { kind: "suspect", node: "m2", incarnation: 1, from: "me" },
  ]);
});

test("omits the checksum for a suspect that does not support it", () => {
  const bench = SwimHarness.started();
  const versions = Uint8Array.of(1, 4, 2, 2, 5, 5);
  const suspect = { kind: "suspect", node: "m2", incarnation: 1, from: "m3" } as const;
  bench.receive("10.0.0.3:7946", makeAliveMessage("m2", { versions }), suspect);
  expect(bench.runUntilSent("ping").checksum).toBe(false);
});

test("sends no probes when there are no peers", () => {
  const bench = SwimHarness.started();
  bench.run(10_000);
  expect(bench.swim.counters).toMatchObject({ probes: 0, packetsSent: 0 });
});

test.for(Object.entries(timingProfiles))(
  "uses the probe interval and timeout of the %s profile",
  ([, timing]) => {
    const bench = SwimHarness.started({ timing });
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    bench.runUntilSent("ping");
    expect(bench.now).toBeLessThan(timing.probeInterval);
    bench.run(timing.probeTimeout - 1);
    expect(bench.host.lines).not.toContain("debug Failed UDP ping: m2 (timeout reached)");
    bench.run(1);
    expect(bench.host.lines).toContain("debug Failed UDP ping: m2 (timeout reached)");
    bench.run(timing.probeInterval - timing.probeTimeout);
    expect(bench.view()).toMatchObject({ m2: "suspect 1" });
  },
);

describe("a probe that was sent during an isolation", () => {
  /** Runs until 900 ms into the first probe, and then delivers a packet. */
  function resumeContact(isolation = true) {
    const node = startQuietNode(4, { isolation, timing: { ...quietTiming, probeInterval: 1_000 } });
    const { seq, node: target } = node.runUntilSent("ping").messages[0] as PingMessage;
    node.run(900);
    node.takeOutputs();
    deliver(node, makeAliveMessage("m2"));
    node.run(0);
    return { node, seq, getState: () => node.swim.members.get(target)?.state };
  }

  test("is repeated, directly and then through relays and TCP, before the member is suspected", () => {
    const { getState, node, seq } = resumeContact();
    expect(takeMessages(node, "ping")).toMatchObject([{ seq }]);
    node.run(499);
    expect(takeMessages(node, "indirect-ping")).toEqual([]);
    node.run(1);
    expect(takeMessages(node, "indirect-ping")).toHaveLength(3);
    node.run(499);
    expect(node.swim.resourceCounts().openStreams).toBe(1);
    expect(getState()).toBe("alive");
    node.run(1);
    expect(getState()).toBe("suspect");
    expect(node.swim.counters.probesFailed).toBe(1);
    expect(node.swim.healthScore).toBe(3);
  });

  test("is not repeated if the isolation check is disabled", () => {
    const { getState, node } = resumeContact(false);
    expect(takeMessages(node, "ping")).toEqual([]);
    node.run(101);
    expect(getState()).toBe("suspect");
  });

  test.for([
    { delay: 50, stateAfterNack: "alive" },
    { delay: 200, stateAfterNack: "suspect" },
  ])(
    "ends at its deadline, or at once if that has passed, after a nack at $delay ms",
    ({ delay, stateAfterNack }) => {
      const { getState, node, seq } = resumeContact();
      node.run(delay);
      deliver(node, { kind: "nack", seq });
      expect(getState()).toBe(stateAfterNack);
      node.run(51);
      expect(getState()).toBe("suspect");
      node.run(250);
      expect(takeMessages(node, "indirect-ping")).toEqual([]);
      node.run(500);
      expect(node.swim.counters.probesFailed).toBe(1);
    },
  );

  test("succeeds if the repeated ping is acked", () => {
    const { getState, node, seq } = resumeContact();
    deliver(node, { kind: "ack", seq, payload: undefined });
    node.run(550);
    expect(takeMessages(node, "indirect-ping")).toEqual([]);
    expect(getState()).toBe("alive");
  });
});

describe("probe accounting", () => {
  function start(overrides: Partial<SwimConfig> = {}) {
    const node = startQuietNode(4, {
      timing: { ...quietTiming, probeInterval: 1_000 },
      ...overrides,
    });
    const { seq } = node.runUntilSent("ping").messages[0] as PingMessage;
    return { node, seq };
  }

  test("does not repeat a probe for a packet that arrives before the probe timeout", () => {
    const { node } = start({ isolation: true });
    for (const delay of [100, 600]) {
      node.run(delay);
      deliver(node, makeAliveMessage("m2"));
    }
    node.run(301);
    expect(node.swim.counters.probesFailed).toBe(1);
    expect(node.host.observations.find(({ kind }) => kind === "probe")).not.toHaveProperty("heard");
  });

  test("records the duration of a probe, and lowers the health score by one after a TCP ack", () => {
    const { node, seq } = start();
    for (const incarnation of [1, 2, 3]) deliver(node, makeSuspectMessage("me", "m2", incarnation));
    node.run(501);
    node.reply(node.takeDial()?.stream as StreamId, { kind: "ack", seq, payload: undefined });
    node.run(500);
    expect(node.swim.healthScore).toBe(2);
    expect(node.host.meter.take("memberlist.probeNode")).toEqual([expect.closeTo(1_000)]);
    expect(node.swim.resourceCounts().pendingAcks).toBe(1);
    expect(node.swim.counters).toMatchObject({ probes: 2, probesDegraded: 1 });
  });

  test("counts a refused TCP ping", () => {
    const { node } = start();
    node.run(501);
    node.swim.streams.handleClose(node.now, node.takeDial()?.stream as StreamId, "refused", true);
    expect(node.swim.counters.refusalsSeen).toBe(1);
  });

  test("probes once per interval at a fixed phase, also after a slow probe and a late tick", () => {
    const { node, seq } = start();
    const phase = node.now;
    const ackNext = (): number => {
      const ping = node.runUntilSent("ping").messages[0] as PingMessage;
      deliver(node, { kind: "ack", seq: ping.seq, payload: undefined });
      return Math.round(node.now - phase);
    };
    deliver(node, { kind: "ack", seq, payload: undefined });
    node.now += 3_300;
    expect([ackNext(), ackNext(), ackNext()]).toEqual([3_300, 4_000, 5_000]);
    node.runUntilSent("ping");
    node.run(600);
    node.takeOutputs();
    expect([ackNext(), ackNext(), ackNext()]).toEqual([7_000, 8_000, 9_000]);
  });

  test("asks for no nacks and keeps its interval without Lifeguard's local health", () => {
    const { node } = start({ lifeguard: { probe: false, suspicion: true, buddy: true } });
    node.run(501);
    expect(takeMessages(node, "indirect-ping").map(({ nack }) => nack)).toEqual([
      false,
      false,
      false,
    ]);
    node.run(500);
    expect(node.swim.healthScore).toBe(1);
    expect(node.swim.counters).toMatchObject({ probes: 2, probesDegraded: 0 });
  });
});
