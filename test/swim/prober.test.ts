import { describe, expect, test } from "vitest";
import { bytesEqual } from "../../src/base/address.js";
import { timingProfiles } from "../../src/swim/config.js";
import type { AckMessage, IndirectPingMessage, PingMessage } from "../../src/wire/swim-messages.js";
import { makeAliveMessage, type SentPacket, SwimHarness } from "../support/swim-host.js";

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
