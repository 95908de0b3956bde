import { describe, expect, test } from "vitest";
import { formatAddress } from "../../src/base/address.js";
import { noGossipExtensions } from "../../src/swim/config.js";
import type { StreamId } from "../../src/swim/host.js";
import type { PingMessage, SuspectMessage } from "../../src/wire/swim-messages.js";
import { makeAliveMessage, type SentPacket, SwimHarness } from "../support/swim-host.js";

/** How the simulated peers behave. */
interface PeerBehaviour {
  /** Members whose hosts refuse connections. Connections to all others hang. */
  readonly refusing: ReadonlySet<string>;
  /** Members that ack pings. */
  readonly answering?: ReadonlySet<string>;
}

/** A node with peers m2, m3, ... that records every packet and connection it sends. */
class RecordingNode {
  /**
   * Eager gossip is disabled, so anything that is sent immediately comes from refusal detection.
   */
  readonly bench = SwimHarness.started({
    refusals: true,
    gossipExtensions: noGossipExtensions,
  });
  readonly packets: (SentPacket & { readonly at: number })[] = [];
  readonly dials: { readonly at: number; readonly to: string }[] = [];

  constructor(peerCount: number) {
    for (let number = 2; number < 2 + peerCount; number += 1) {
      this.bench.receive(addressOf(`m${number}`), makeAliveMessage(`m${number}`));
    }
  }

  /** Advances one millisecond at a time. Peers respond with no delay. */
  run(time: number, { answering = new Set(), refusing }: PeerBehaviour): void {
    const { bench } = this;
    for (let passed = 0; passed < time; passed += 1) {
      bench.run(1);
      this.#react([...refusing].map(addressOf), [...answering].map(addressOf));
    }
  }

  /** Acks all pings until the node pings `name`. */
  runUntilPinged(name: string, others: readonly string[]): void {
    const answering = new Set(others);
    while (!this.pings(name).length) this.run(1, { refusing: new Set(), answering });
  }

  pings(name: string): { readonly at: number; readonly ping: PingMessage }[] {
    return this.packets.flatMap(({ at, messages, to }) => {
      const [ping] = messages;
      return ping?.kind === "ping" && to === addressOf(name) ? [{ at, ping }] : [];
    });
  }

  /**
   * Returns the recipients of our own suspect messages about `name` that were sent in a packet of
   * their own.
   */
  accusations(name: string): string[] {
    return this.packets
      .filter(({ messages: [first, second] }) => first?.kind === "suspect" && !second)
      .filter(({ messages }) => (messages[0] as SuspectMessage).node === name)
      .filter(({ messages }) => (messages[0] as SuspectMessage).from === "me")
      .map(({ to }) => to);
  }

  accuse(name: string, accuser: string, sender = accuser): void {
    const message = { kind: "suspect", node: name, incarnation: 1, from: accuser } as const;
    this.bench.receive(addressOf(sender), message);
  }

  state(name: string): string {
    return this.bench.view()[name] ?? "unknown";
  }

  #react(refusing: readonly string[], answering: readonly string[]): void {
    const { bench } = this;
    const dialled: { readonly stream: StreamId; readonly to: string }[] = [];
    const rest = bench.takeOutputs().filter((output) => {
      if (output.kind !== "dial") return output.kind === "packet";
      dialled.push({ stream: output.stream, to: formatAddress(output.to) });
      return false;
    });
    bench.host.outputs.push(...rest);
    const sent = bench.takePackets();
    for (const packet of sent) this.packets.push({ ...packet, at: bench.now });
    for (const { stream, to } of dialled) {
      this.dials.push({ at: bench.now, to });
      if (!refusing.includes(to)) continue;
      const reason = `dial tcp ${to}: connect: connection refused`;
      bench.swim.streams.handleClose(bench.now, stream, reason, true);
    }
    for (const { messages, to } of sent) {
      const [first] = messages;
      if (first?.kind !== "ping" || !answering.includes(to)) continue;
      bench.receive(to, { kind: "ack", seq: first.seq, payload: undefined });
    }
  }
}

function addressOf(name: string): string {
  return `10.0.0.${name.slice(1)}:7946`;
}

const memberRange = (from: number, to: number): string[] =>
  Array.from({ length: to - from + 1 }, (_, index) => `m${from + index}`);

describe("refusals during a probe", () => {
  /** Starts a node with nine peers that has just pinged m2, which does not ack. */
  function startProbing(): RecordingNode {
    const node = new RecordingNode(9);
    node.runUntilPinged("m2", memberRange(3, 10));
    return node;
  }

  const others = new Set(memberRange(3, 10));

  test("suspects the target at the probe timeout after two refused connections, and notifies five peers", () => {
    const node = startProbing();
    const peers = { refusing: new Set(["m2"]), answering: others };
    node.run(499, peers);
    expect(node.state("m2")).toBe("alive 1");
    expect(node.dials.filter(({ to }) => to === addressOf("m2"))).toHaveLength(1);
    node.run(1, peers);
    expect(node.state("m2")).toBe("suspect 1");
    node.run(1, peers);
    expect(new Set(node.accusations("m2")).size).toBe(5);
    expect(node.bench.host.lines).toContain("info Suspect m2 has failed, connection refused");
  });

  test("waits for the probe deadline if only the first connection is refused", () => {
    const node = startProbing();
    node.run(400, { refusing: new Set(["m2"]), answering: others });
    node.run(599, { refusing: new Set(), answering: others });
    expect(node.state("m2")).toBe("alive 1");
    node.run(1, { refusing: new Set(), answering: others });
    expect(node.state("m2")).toBe("suspect 1");
    expect(node.accusations("m2")).toEqual([]);
  });

  test("stops treating refused connections as a sign of a crash for a member that refuses TCP but acks pings", () => {
    const node = startProbing();
    node.run(300, { refusing: new Set(["m2"]), answering: others });
    const all = { refusing: new Set(["m2"]), answering: new Set(memberRange(2, 10)) };
    node.run(200, all);
    expect(node.state("m2")).toBe("alive 1");
    node.run(500, all);
    const pings = node.pings("m2").length;
    while (node.pings("m2").length === pings) node.run(1, { ...all, answering: others });
    node.run(900, { ...all, answering: others });
    expect(node.state("m2")).toBe("alive 1");
    node.run(101, { ...all, answering: others });
    expect(node.state("m2")).toBe("suspect 1");
    expect(node.accusations("m2")).toEqual([]);
  });

  test("keeps the normal suspicion timeout if no other member confirms", () => {
    const node = startProbing();
    node.run(15_000, { refusing: new Set(["m2"]), answering: others });
    expect(node.state("m2")).toBe("suspect 1");
  });

  test("declares the suspect dead after two confirmations and another refused connection", () => {
    const node = startProbing();
    const peers = { refusing: new Set(["m2"]), answering: others };
    node.run(600, peers);
    node.accuse("m2", "m3");
    node.run(400, peers);
    expect(node.state("m2")).toBe("suspect 1");
    node.accuse("m2", "m4");
    expect(node.state("m2")).toBe("suspect 1");
    node.run(250, peers);
    expect(node.state("m2")).toBe("dead 1");
    expect(node.bench.swim.counters.suspicionsShortened).toBe(1);
    node.run(1, peers);
    const deadPackets = node.packets.filter(({ messages: [first] }) => first?.kind === "dead");
    expect(deadPackets.map(({ to }) => to)).toEqual(
      expect.arrayContaining(memberRange(3, 10).map(addressOf)),
    );
    expect(node.bench.host.lines).toContain(
      "info Marking m2 as failed, connection refused (2 peer confirmations)",
    );
  });

  test("does not declare a confirmed suspect dead early if it starts responding again", () => {
    const node = startProbing();
    node.run(1_000, { refusing: new Set(["m2"]), answering: others });
    node.accuse("m2", "m3");
    node.accuse("m2", "m4");
    node.run(3_000, { refusing: new Set(), answering: new Set(memberRange(2, 10)) });
    expect(node.state("m2")).toBe("suspect 1");
    expect(node.bench.swim.counters.suspicionsShortened).toBe(0);
  });

  test("does not declare the suspect dead if it refutes first", () => {
    const node = startProbing();
    const peers = { refusing: new Set(["m2"]), answering: others };
    node.run(600, peers);
    node.bench.receive(addressOf("m2"), makeAliveMessage("m2", { incarnation: 2 }));
    node.accuse("m2", "m3");
    node.accuse("m2", "m4");
    node.run(300, peers);
    expect(node.state("m2")).toBe("alive 2");
  });

  test("makes no early TCP connection and ignores refused connections when refusal detection is disabled", () => {
    const bench = SwimHarness.started({ refusals: false });
    bench.receive(addressOf("m2"), makeAliveMessage("m2"));
    bench.runUntilSent("ping");
    bench.run(499);
    expect(bench.takeDial()).toBeUndefined();
    bench.run(1);
    const stream = bench.takeDial()?.stream ?? 0;
    bench.swim.streams.handleClose(bench.now, stream, "connection refused", true);
    bench.run(499);
    expect(bench.view()).toMatchObject({ m2: "alive 1" });
    expect(bench.takeDial()).toBeUndefined();
  });
});

test.for([
  { others: 1, time: 500 + 6 * 250 },
  { others: 2, time: undefined },
])(
  "detects a crash from refused connections in a cluster too small for two confirmations (peers: $others)",
  (row) => {
    const { others, time } = row;
    const node = new RecordingNode(others);
    const answering = new Set(memberRange(3, 1 + others));
    node.runUntilPinged("m2", [...answering]);
    const peers = { refusing: new Set(["m2"]), answering };
    node.run(time === undefined ? 3_900 : time - 200, peers);
    expect(node.state("m2")).toBe("suspect 1");
    if (time === undefined) node.accuse("m2", "m3");
    node.run(200, peers);
    expect(node.state("m2")).toBe("dead 1");
    expect(node.bench.swim.counters.suspicionsShortened).toBe(1);
  },
);

describe("receiving a suspect message", () => {
  const healthy = new Set(memberRange(3, 10));

  test("checks the suspect and confirms the suspicion when notified directly by the accuser", () => {
    const node = new RecordingNode(9);
    node.accuse("m2", "m3");
    node.run(300, { refusing: new Set(["m2"]), answering: healthy });
    const notice = node.packets.find(({ to }) => to === addressOf("m2"));
    expect(notice?.messages).toEqual([
      expect.objectContaining({ kind: "ping", node: "m2" }),
      { kind: "suspect", node: "m2", incarnation: 1, from: "me" },
    ]);
    expect(node.accusations("m2")).toContain(addressOf("m3"));
    expect(node.accusations("m2").length).toBeLessThanOrEqual(3);
  });

  test.for([
    { what: "does not respond", world: { refusing: new Set<string>(), answering: healthy } },
    {
      what: "refuses TCP but acks pings",
      world: { refusing: new Set(["m2"]), answering: new Set(memberRange(2, 10)) },
    },
  ])("does not confirm the suspicion of a member that $what", ({ world: peers }) => {
    const node = new RecordingNode(9);
    node.accuse("m2", "m3");
    node.run(400, peers);
    expect(node.dials.filter(({ to }) => to === addressOf("m2"))).toHaveLength(1);
    expect(node.accusations("m2")).toEqual([]);
  });

  test("only a small random sample of nodes checks a suspicion that arrives by gossip", () => {
    let checked = 0;
    for (let trial = 0; trial < 60; trial += 1) {
      const bench = SwimHarness.started({ refusals: true }, trial + 1);
      for (const name of memberRange(2, 101))
        bench.receive("10.0.0.3:7946", makeAliveMessage(name));
      const message = { kind: "suspect", node: "m2", incarnation: 1, from: "m3" } as const;
      for (const sender of ["m4", "m5", "m6"]) bench.receive(addressOf(sender), message);
      bench.takeOutputs();
      bench.run(249);
      const dialled = bench.takeOutputs().some((output) => output.kind === "dial");
      if (dialled) checked += 1;
    }
    expect(checked).toBeGreaterThan(0);
    expect(checked).toBeLessThan(12);
  });

  test("checks a suspect only once for repeated suspect messages", () => {
    const node = new RecordingNode(9);
    for (const accuser of ["m3", "m4", "m5", "m3"]) node.accuse("m2", accuser);
    node.run(2_000, { refusing: new Set(), answering: healthy });
    const connections = node.dials.filter(({ to }) => to === addressOf("m2"));
    // The regular prober also connects to it occasionally.
    expect(connections.length - node.pings("m2").length / 2).toBeLessThanOrEqual(1);
  });

  test("checks at most 16 suspects concurrently", () => {
    const node = new RecordingNode(100);
    for (const name of memberRange(12, 101)) node.accuse(name, "m2");
    node.run(125, { refusing: new Set(), answering: new Set() });
    const pinged = new Set(
      node.packets
        .filter(({ messages: [, second] }) => second?.kind === "suspect")
        .map(({ to }) => to),
    );
    expect(pinged.size).toBe(16);
  });
});
