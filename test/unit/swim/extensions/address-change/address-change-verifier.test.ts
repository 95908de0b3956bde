import { describe, expect, test } from "vitest";
import type { StreamId } from "../../../../../src/swim/host.ts";
import type { AliveMessage, NodeState } from "../../../../../src/wire/swim-messages.ts";
import {
  deliver,
  listPeers,
  makeDeadMessage,
  startQuietNode,
} from "../../../../support/cluster/swim-fixtures.ts";
import {
  makeAliveMessage,
  memberState,
  type SentPacket,
  SwimHarness,
  text,
} from "../../../../support/cluster/swim-host.ts";

const oldAddress = "10.0.0.2:7946";
const newAddress = "10.0.0.9:7946";
const from = "10.0.0.3:7946";
const movedFields = { ip: Uint8Array.of(10, 0, 0, 9) };

/** The verification timeout, which is one gossip interval. */
const verifyTimeout = 200;

/** Creates an alive message that places m2 at {@link newAddress}. */
const movedAlive = (incarnation: number, changes: Partial<AliveMessage> = {}): AliveMessage =>
  makeAliveMessage("m2", { ...movedFields, incarnation, ...changes });

/**
 * Starts a node that knows m3, and m2 at {@link oldAddress} with incarnation 5. By default, no
 * probes run during the test.
 */
function setup(state: NodeState = "alive", probeInterval = 1_000_000): SwimHarness {
  const { timing } = new SwimHarness().config;
  const bench = SwimHarness.started({ timing: { ...timing, probeInterval } });
  bench.receive(from, makeAliveMessage("m3"), makeAliveMessage("m2", { incarnation: 5 }));
  if (state === "suspect") {
    bench.receive(from, { kind: "suspect", node: "m2", incarnation: 5, from: "m3" });
  } else if (state !== "alive") {
    const accuser = state === "left" ? "m2" : "m3";
    bench.receive(from, { kind: "dead", node: "m2", incarnation: 5, from: accuser });
  }
  bench.delegate.events.length = 0;
  bench.takePackets();
  return bench;
}

function pingsTo(packets: readonly SentPacket[], to: string): number[] {
  return packets
    .filter((packet) => packet.to === to)
    .flatMap(({ messages }) =>
      messages.flatMap((message) =>
        message.kind === "ping" && message.node === "m2" ? [message.seq] : [],
      ),
    );
}

/** Acks, as m2, the pending pings that were sent to `addresses`. */
function ackPings(bench: SwimHarness, ...addresses: string[]): void {
  const packets = bench.takePackets();
  for (const address of addresses) {
    for (const seq of pingsTo(packets, address)) {
      bench.receive(address, { kind: "ack", seq, payload: undefined });
    }
  }
}

const lastOctet = (bench: SwimHarness): number | undefined =>
  bench.swim.members.get("m2")?.address.ip.at(-1);

describe("an alive message with a new address", () => {
  test.for<NodeState>(["alive", "suspect", "dead"])(
    "keeps the address of a member that is %s until the new one is verified, at any incarnation",
    (state) => {
      for (const incarnation of [1, 5, 9]) {
        const bench = setup(state);
        const before = { view: bench.view(), queued: bench.swim.queuedBroadcasts };
        bench.receive(from, movedAlive(incarnation));
        expect({ view: bench.view(), queued: bench.swim.queuedBroadcasts }).toEqual(before);
        expect(bench.delegate.events).toEqual([]);
        expect(lastOctet(bench)).toBe(2);
      }
    },
  );

  test.for<NodeState>(["left"])(
    "immediately accepts a new address for a member that has %s, without verification",
    (state) => {
      const bench = setup(state);
      bench.receive(from, movedAlive(1));
      expect(lastOctet(bench)).toBe(9);
      expect(bench.delegate.events).toEqual(["join m2"]);
      expect(bench.swim.counters.inquiries).toBe(0);
    },
  );

  test.for([
    { incarnation: 6, acked: [oldAddress, newAddress], octet: 9 },
    { incarnation: 5, acked: [oldAddress, newAddress], octet: 2 },
    { incarnation: 6, acked: [oldAddress], octet: 2 },
  ])(
    "ends at 10.0.0.$octet if the new address acks the pings to $acked at incarnation $incarnation",
    ({ acked, incarnation, octet }) => {
      const bench = setup();
      bench.receive(from, movedAlive(incarnation));
      const packets = bench.takePackets();
      for (const seq of acked.flatMap((address) => pingsTo(packets, address)))
        bench.receive(newAddress, { kind: "ack", seq, payload: undefined });
      bench.run(verifyTimeout);
      expect(lastOctet(bench)).toBe(octet);
    },
  );

  test("pings the old and new addresses with the member's name over UDP and TCP, without piggybacking", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    const outputs = bench.takeOutputs();
    expect(outputs.map(({ kind }) => kind)).toEqual([
      "packet",
      "dial",
      "write",
      "packet",
      "dial",
      "write",
    ]);
    bench.host.outputs.push(...outputs);
    const packets = bench.takePackets();
    for (const to of [oldAddress, newAddress]) expect(pingsTo(packets, to)).toHaveLength(1);
    expect(packets.map(({ messages }) => messages.length)).toEqual([1, 1]);
  });

  test("resends both verification pings after half the timeout, directly and through relays", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    bench.takePackets();
    bench.run(verifyTimeout / 2);
    const packets = bench.takePackets();
    for (const to of [oldAddress, newAddress]) expect(pingsTo(packets, to)).toHaveLength(1);
    const relayed = packets.flatMap(({ messages, to }) =>
      messages.flatMap((message) =>
        message.kind === "indirect-ping"
          ? [`${to} ${message.node} ${message.targetIp.at(-1)}`]
          : [],
      ),
    );
    expect(relayed.sort()).toEqual([`${from} m2 2`, `${from} m2 9`]);
  });

  test.for<{ held: boolean; claimed: boolean; incarnation: number; outcome: string }>([
    { held: true, claimed: false, incarnation: 4, outcome: "stays" },
    { held: true, claimed: false, incarnation: 6, outcome: "stays" },
    { held: true, claimed: true, incarnation: 4, outcome: "conflict" },
    { held: true, claimed: true, incarnation: 6, outcome: "conflict" },
    { held: false, claimed: false, incarnation: 4, outcome: "stays" },
    { held: false, claimed: false, incarnation: 5, outcome: "stays" },
    { held: false, claimed: false, incarnation: 6, outcome: "moves" },
    { held: false, claimed: true, incarnation: 1, outcome: "moves" },
    { held: false, claimed: true, incarnation: 6, outcome: "moves" },
  ])(
    "resolves an address change at incarnation $incarnation for a member at incarnation 5 (old address acks: $held, new address acks: $claimed, expected: $outcome)",
    (row) => {
      for (const state of ["alive", "suspect", "dead"] as const) {
        const bench = setup(state);
        bench.receive(from, movedAlive(row.incarnation));
        ackPings(bench, ...(row.held ? [oldAddress] : []), ...(row.claimed ? [newAddress] : []));
        bench.run(verifyTimeout);
        const moved = row.outcome === "moves";
        expect(lastOctet(bench)).toBe(moved ? 9 : 2);
        expect(bench.view().m2).toBe(moved ? `alive ${row.incarnation}` : `${state} 5`);
        const event = state === "dead" ? "join m2" : "update m2";
        const conflict = `conflict m2 ${oldAddress} ${newAddress}`;
        const events = { moves: [event], conflict: [conflict], stays: [] };
        expect(bench.delegate.events).toEqual(events[row.outcome as keyof typeof events]);
      }
    },
  );

  test.for([
    { sources: [oldAddress, oldAddress], incarnation: 6, events: ["update m2"] },
    { sources: [oldAddress, oldAddress], incarnation: 4, events: [] },
    { sources: [newAddress, newAddress], incarnation: 4, events: [] },
    { sources: [from, newAddress], incarnation: 6, events: [] },
    { sources: [oldAddress, from], incarnation: 4, events: [] },
  ])("is no conflict at incarnation $incarnation if the acks come from $sources", (row) => {
    const bench = setup();
    bench.receive(from, movedAlive(row.incarnation));
    const packets = bench.takePackets();
    const seqs = [oldAddress, newAddress].flatMap((to) => pingsTo(packets, to));
    for (const [index, seq] of seqs.entries())
      bench.receive(row.sources[index], { kind: "ack", seq, payload: undefined });
    expect(bench.delegate.events).toEqual(row.events);
  });

  test("rebroadcasts the alive message only after it is verified", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    bench.run(verifyTimeout - 1);
    const wasRebroadcast = (): boolean =>
      bench
        .takePackets()
        .some(({ messages }) =>
          messages.some((message) => message.kind === "alive" && message.ip[3] === 9),
        );
    expect(wasRebroadcast()).toBe(false);
    bench.run(1 + verifyTimeout);
    expect(wasRebroadcast()).toBe(true);
  });

  test("reports the new address and new tags as a single update", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6, { meta: text("new") }));
    bench.run(verifyTimeout);
    expect(bench.delegate.events).toEqual(["update m2"]);
    expect(bench.swim.members.get("m2")?.meta).toEqual(text("new"));
  });

  test("clears the suspicion of a member once its new address is accepted", () => {
    const bench = setup("suspect");
    bench.receive(from, movedAlive(6));
    bench.run(60_000);
    expect(bench.view().m2).toBe("alive 6");
  });

  test("also verifies an address change from a push/pull", () => {
    const bench = setup();
    const members = [memberState("m2", { ...movedFields, incarnation: 6 })];
    bench.request({ kind: "push-pull", join: false, members, userState: new Uint8Array() });
    expect(lastOctet(bench)).toBe(2);
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(9);
  });
});

describe("responses to verification pings", () => {
  test("keeps the old address if it responds only over TCP", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    const dial = bench.takeDial();
    expect(dial?.to).toBe(oldAddress);
    expect(dial?.message).toMatchObject({ kind: "ping", node: "m2" });
    const seq = dial?.message?.kind === "ping" ? dial.message.seq : 0;
    bench.reply(dial?.stream as StreamId, { kind: "ack", seq, payload: undefined });
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(2);
  });

  test("keeps the old address if it responds only through a relay", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    const [seq] = pingsTo(bench.takePackets(), oldAddress);
    bench.run(verifyTimeout / 2);
    bench.receive(from, { kind: "ack", seq: seq as number, payload: undefined });
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(2);
  });

  test("ignores an ack from the old address after the timeout", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    const [seq] = pingsTo(bench.takePackets(), oldAddress);
    bench.run(verifyTimeout);
    bench.receive(oldAddress, { kind: "ack", seq: seq as number, payload: undefined });
    expect(lastOctet(bench)).toBe(9);
  });

  test("reports a conflict as soon as both addresses respond", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    ackPings(bench, oldAddress, newAddress);
    expect(bench.delegate.events).toEqual([`conflict m2 ${oldAddress} ${newAddress}`]);
  });

  test("suppresses verification for one probe interval after the old address responds", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    ackPings(bench, oldAddress);
    bench.run(verifyTimeout);
    bench.takePackets();
    for (let number = 0; number < 50; number += 1) bench.receive(from, movedAlive(7 + number));
    expect(bench.takePackets()).toEqual([]);
    expect(bench.swim.counters.inquiries).toBe(1);
    bench.run(bench.config.timing.probeInterval);
    bench.receive(from, movedAlive(60));
    expect(bench.swim.counters.inquiries).toBe(2);
  });
});

describe("an unresponsive old address", () => {
  test("accepts a new address at a newer incarnation immediately while the old address is cached as unresponsive", () => {
    const bench = setup();
    bench.receive(from, movedAlive(1));
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(2);
    bench.receive(from, movedAlive(7));
    expect(lastOctet(bench)).toBe(9);
    expect(bench.swim.counters.inquiries).toBe(1);
  });

  test("verifies again after the cached result expires", () => {
    const bench = setup();
    bench.receive(from, movedAlive(1));
    bench.run(verifyTimeout + 2_000);
    bench.receive(from, movedAlive(7));
    expect(lastOctet(bench)).toBe(2);
    expect(bench.swim.counters.inquiries).toBe(2);
  });
});

describe("during a verification", () => {
  test("applies the pending alive message with the highest incarnation", () => {
    const bench = setup();
    bench.receive(
      from,
      movedAlive(6),
      movedAlive(8, { ip: Uint8Array.of(10, 0, 0, 10) }),
      movedAlive(7),
    );
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(10);
    expect(bench.view().m2).toBe("alive 8");
    expect(bench.swim.counters.inquiries).toBe(1);
  });

  test("discards a pending address change if a newer alive message confirms the old address", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    bench.receive(from, makeAliveMessage("m2", { incarnation: 7 }));
    bench.run(verifyTimeout);
    expect(bench.view().m2).toBe("alive 7");
    expect(lastOctet(bench)).toBe(2);
  });

  test("accepts the new address if the member leaves during the verification", () => {
    const bench = setup();
    bench.receive(from, movedAlive(1));
    bench.receive(from, { kind: "dead", node: "m2", incarnation: 5, from: "m2" });
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(9);
    expect(bench.delegate.events).toEqual(["left m2", "join m2"]);
  });

  test("runs at most 64 verifications at a time", () => {
    const bench = SwimHarness.started();
    const names = Array.from({ length: 200 }, (_, index) => `m${index + 20}`);
    for (const name of names) bench.receive(from, makeAliveMessage(name));
    bench.takePackets();
    for (const name of names)
      bench.receive(from, makeAliveMessage(name, { ...movedFields, incarnation: 9 }));
    expect(bench.swim.counters.inquiries).toBe(64);
    expect(bench.takePackets()).toHaveLength(128);
  });
});

test("ignores stale gossip about the old address after a move", () => {
  const bench = setup();
  bench.receive(from, movedAlive(7));
  bench.run(verifyTimeout);
  expect(bench.delegate.events.splice(0)).toEqual(["update m2"]);
  const members = [memberState("m2", { incarnation: 5, state: "dead" })];
  for (let round = 0; round < 5; round += 1) {
    bench.receive(from, makeAliveMessage("m2", { incarnation: 5 }));
    bench.receive(from, { kind: "suspect", node: "m2", incarnation: 5, from: "m3" });
    bench.receive(from, { kind: "dead", node: "m2", incarnation: 5, from: "m3" });
    bench.request({ kind: "push-pull", join: false, members, userState: new Uint8Array() });
    ackPings(bench, newAddress);
    bench.run(verifyTimeout);
  }
  expect(bench.view().m2).toBe("alive 7");
  expect(lastOctet(bench)).toBe(9);
  expect(bench.delegate.events).toEqual([]);
});

test("logs a persistent name conflict once per minute", () => {
  const bench = setup("alive", 1_000);
  const countConflictLogs = (): number =>
    bench.host.lines.filter((line) => line.startsWith("error Conflicting address for m2.")).length;
  for (let second = 0; second < 60; second += 5) {
    bench.receive(from, movedAlive(6));
    ackPings(bench, oldAddress, newAddress);
    bench.run(5_000);
    bench.receive(from, makeAliveMessage("m2", { incarnation: 6 + second }));
  }
  expect(countConflictLogs()).toBe(1);
  bench.receive(from, movedAlive(6));
  ackPings(bench, oldAddress, newAddress);
  expect(countConflictLogs()).toBe(2);
  expect(bench.swim.counters.conflicts).toBe(13);
  expect(bench.delegate.events.filter((event) => event.startsWith("conflict"))).toHaveLength(2);
});

describe("the result of a verification", () => {
  test("records a conflict if both addresses respond", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    ackPings(bench, oldAddress, newAddress);
    expect(bench.host.observations.at(-1)).toEqual({
      kind: "contested",
      node: "m2",
      held: oldAddress,
      claimed: newAddress,
    });
    expect(bench.swim.counters.conflicts).toBe(1);
    expect(bench.swim.resourceCounts().pendingAcks).toBe(0);
  });

  test.for([
    { delay: 1_999, incarnation: 6, octet: 9 },
    { delay: 2_000, incarnation: 6, octet: 2 },
    { delay: 0, incarnation: 5, octet: 2 },
  ])(
    "puts the member at .$octet for incarnation $incarnation, $delay ms after neither address responded",
    ({ delay, incarnation, octet }) => {
      const bench = setup();
      bench.receive(from, movedAlive(5));
      bench.run(verifyTimeout + delay);
      bench.receive(from, movedAlive(incarnation));
      expect(lastOctet(bench)).toBe(octet);
    },
  );

  test("does not apply to a third address that was claimed in the meantime", () => {
    const bench = setup();
    bench.receive(from, movedAlive(3), movedAlive(4, { ip: Uint8Array.of(10, 0, 0, 8) }));
    ackPings(bench, newAddress);
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(2);
  });

  test("does not apply to a member that has moved in the meantime", () => {
    const bench = setup();
    bench.receive(from, movedAlive(6));
    bench.receive(
      from,
      makeDeadMessage("m2", "m2", 5),
      movedAlive(7, { ip: Uint8Array.of(10, 0, 0, 8) }),
    );
    ackPings(bench, newAddress);
    bench.run(verifyTimeout);
    expect(lastOctet(bench)).toBe(8);
  });

  test("is awaited for at most 64 members at once", () => {
    const node = startQuietNode(65);
    for (const name of listPeers(65)) deliver(node, makeAliveMessage(name, { port: 7_000 }));
    expect(node.swim.resourceCounts().inquiries).toBe(64);
  });
});
