import { describe, expect, test } from "vitest";
import type { StreamId } from "../../src/swim/host.js";
import type { Alive, RemoteState } from "../../src/wire/swim-messages.js";
import { aliveClaim, memberState, type SentPacket, SwimBench, text } from "../support/swim-host.js";

const held = "10.0.0.2:7946";
const claimed = "10.0.0.9:7946";
const from = "10.0.0.3:7946";
const elsewhere = { ip: Uint8Array.of(10, 0, 0, 9) };

/** The verification timeout, which is one gossip interval. */
const patience = 200;

/** Creates an alive message that places m2 at {@link newAddress}. */
const claim = (incarnation: number, changes: Partial<Alive> = {}): Alive =>
  aliveClaim("m2", { ...elsewhere, incarnation, ...changes });

/**
 * Starts a node that knows m3, and m2 at {@link oldAddress} with incarnation 5. By default, no
 * probes run during the test.
 */
function bench(state: RemoteState = "alive", probeInterval = 1_000_000): SwimBench {
  const { timing } = new SwimBench().config;
  const bench = SwimBench.started({ timing: { ...timing, probeInterval } });
  bench.receive(from, aliveClaim("m3"), aliveClaim("m2", { incarnation: 5 }));
  if (state === "suspect") {
    bench.receive(from, { kind: "suspect", node: "m2", incarnation: 5, from: "m3" });
  } else if (state !== "alive") {
    const by = state === "left" ? "m2" : "m3";
    bench.receive(from, { kind: "dead", node: "m2", incarnation: 5, from: by });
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
function answer(bench: SwimBench, ...addresses: string[]): void {
  const packets = bench.takePackets();
  for (const address of addresses) {
    for (const seq of pingsTo(packets, address)) {
      bench.receive(address, { kind: "ack", seq, payload: undefined });
    }
  }
}

const addressOf = (bench: SwimBench): number | undefined =>
  bench.swim.members.get("m2")?.address.ip.at(-1);

describe("an alive message with a new address", () => {
  test.for<RemoteState>(["alive", "suspect", "dead"])(
    "does not move a member that is %s before verification, at any incarnation",
    (state) => {
      for (const incarnation of [1, 5, 9]) {
        const b = bench(state);
        const before = { view: b.view(), queued: b.swim.queuedBroadcasts };
        b.receive(from, claim(incarnation));
        expect({ view: b.view(), queued: b.swim.queuedBroadcasts }).toEqual(before);
        expect(b.delegate.events).toEqual([]);
        expect(addressOf(b)).toBe(2);
      }
    },
  );

  test.for<RemoteState>(["left"])(
    "moves a member that has %s immediately, without verification",
    (state) => {
      const b = bench(state);
      b.receive(from, claim(1));
      expect(addressOf(b)).toBe(9);
      expect(b.delegate.events).toEqual(["join m2"]);
      expect(b.swim.counters.inquiries).toBe(0);
    },
  );

  test("pings both addresses by name over UDP and TCP, without piggybacking", () => {
    const b = bench();
    b.receive(from, claim(6));
    const outputs = b.takeOutputs();
    expect(outputs.map(({ kind }) => kind)).toEqual([
      "packet",
      "dial",
      "write",
      "packet",
      "dial",
      "write",
    ]);
    b.host.outputs.push(...outputs);
    const packets = b.takePackets();
    for (const to of [held, claimed]) expect(pingsTo(packets, to)).toHaveLength(1);
    expect(packets.map(({ messages }) => messages.length)).toEqual([1, 1]);
  });

  test("repeats both pings halfway to the timeout, also through relays", () => {
    const b = bench();
    b.receive(from, claim(6));
    b.takePackets();
    b.run(patience / 2);
    const packets = b.takePackets();
    for (const to of [held, claimed]) expect(pingsTo(packets, to)).toHaveLength(1);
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
    "resolves incarnation $incarnation against 5 (old responds: $held, new responds: $claimed) as: $outcome",
    (row) => {
      for (const state of ["alive", "suspect", "dead"] as const) {
        const b = bench(state);
        b.receive(from, claim(row.incarnation));
        answer(b, ...(row.held ? [held] : []), ...(row.claimed ? [claimed] : []));
        b.run(patience);
        const moved = row.outcome === "moves";
        expect(addressOf(b)).toBe(moved ? 9 : 2);
        expect(b.view().m2).toBe(moved ? `alive ${row.incarnation}` : `${state} 5`);
        const event = state === "dead" ? "join m2" : "update m2";
        const conflict = `conflict m2 ${held} ${claimed}`;
        const events = { moves: [event], conflict: [conflict], stays: [] };
        expect(b.delegate.events).toEqual(events[row.outcome as keyof typeof events]);
      }
    },
  );

  test("rebroadcasts the alive message only after it is verified", () => {
    const b = bench();
    b.receive(from, claim(6));
    b.run(patience - 1);
    const told = (): boolean =>
      b
        .takePackets()
        .some(({ messages }) =>
          messages.some((message) => message.kind === "alive" && message.ip[3] === 9),
        );
    expect(told()).toBe(false);
    b.run(1 + patience);
    expect(told()).toBe(true);
  });

  test("reports the new address and new tags as a single update", () => {
    const b = bench();
    b.receive(from, claim(6, { meta: text("new") }));
    b.run(patience);
    expect(b.delegate.events).toEqual(["update m2"]);
    expect(b.swim.members.get("m2")?.meta).toEqual(text("new"));
  });

  test("clears a suspicion when the move is accepted", () => {
    const b = bench("suspect");
    b.receive(from, claim(6));
    b.run(60_000);
    expect(b.view().m2).toBe("alive 6");
  });

  test("also verifies an address change from a push/pull", () => {
    const b = bench();
    const members = [memberState("m2", { ...elsewhere, incarnation: 6 })];
    b.request({ kind: "push-pull", join: false, members, userState: new Uint8Array() });
    expect(addressOf(b)).toBe(2);
    b.run(patience);
    expect(addressOf(b)).toBe(9);
  });
});

describe("responses to verification pings", () => {
  test("keeps the old address if it responds only over TCP", () => {
    const b = bench();
    b.receive(from, claim(6));
    const dial = b.takeDial();
    expect(dial?.to).toBe(held);
    expect(dial?.message).toMatchObject({ kind: "ping", node: "m2" });
    const seq = dial?.message?.kind === "ping" ? dial.message.seq : 0;
    b.answer(dial?.stream as StreamId, { kind: "ack", seq, payload: undefined });
    b.run(patience);
    expect(addressOf(b)).toBe(2);
  });

  test("keeps the old address if it responds only through a relay", () => {
    const b = bench();
    b.receive(from, claim(6));
    const [seq] = pingsTo(b.takePackets(), held);
    b.run(patience / 2);
    b.receive(from, { kind: "ack", seq: seq as number, payload: undefined });
    b.run(patience);
    expect(addressOf(b)).toBe(2);
  });

  test("ignores an ack from the old address after the timeout", () => {
    const b = bench();
    b.receive(from, claim(6));
    const [seq] = pingsTo(b.takePackets(), held);
    b.run(patience);
    b.receive(held, { kind: "ack", seq: seq as number, payload: undefined });
    expect(addressOf(b)).toBe(9);
  });

  test("reports a conflict as soon as both addresses respond", () => {
    const b = bench();
    b.receive(from, claim(6));
    answer(b, held, claimed);
    expect(b.delegate.events).toEqual([`conflict m2 ${held} ${claimed}`]);
  });

  test("suppresses verification for one probe interval after the old address responds", () => {
    const b = bench();
    b.receive(from, claim(6));
    answer(b, held);
    b.run(patience);
    b.takePackets();
    for (let number = 0; number < 50; number += 1) b.receive(from, claim(7 + number));
    expect(b.takePackets()).toEqual([]);
    expect(b.swim.counters.inquiries).toBe(1);
    b.run(b.config.timing.probeInterval);
    b.receive(from, claim(60));
    expect(b.swim.counters.inquiries).toBe(2);
  });
});

describe("an unresponsive old address", () => {
  test("accepts a newer incarnation immediately while the no-response result is cached", () => {
    const b = bench();
    b.receive(from, claim(1));
    b.run(patience);
    expect(addressOf(b)).toBe(2);
    b.receive(from, claim(7));
    expect(addressOf(b)).toBe(9);
    expect(b.swim.counters.inquiries).toBe(1);
  });

  test("verifies again after the cached result expires", () => {
    const b = bench();
    b.receive(from, claim(1));
    b.run(patience + 2_000);
    b.receive(from, claim(7));
    expect(addressOf(b)).toBe(2);
    expect(b.swim.counters.inquiries).toBe(2);
  });
});

describe("during a verification", () => {
  test("applies the pending alive message with the highest incarnation", () => {
    const b = bench();
    b.receive(from, claim(6), claim(8, { ip: Uint8Array.of(10, 0, 0, 10) }), claim(7));
    b.run(patience);
    expect(addressOf(b)).toBe(10);
    expect(b.view().m2).toBe("alive 8");
    expect(b.swim.counters.inquiries).toBe(1);
  });

  test("discards the pending move if a newer alive message confirms the old address", () => {
    const b = bench();
    b.receive(from, claim(6));
    b.receive(from, aliveClaim("m2", { incarnation: 7 }));
    b.run(patience);
    expect(b.view().m2).toBe("alive 7");
    expect(addressOf(b)).toBe(2);
  });

  test("accepts the new address if the member leaves in the meantime", () => {
    const b = bench();
    b.receive(from, claim(1));
    b.receive(from, { kind: "dead", node: "m2", incarnation: 5, from: "m2" });
    b.run(patience);
    expect(addressOf(b)).toBe(9);
    expect(b.delegate.events).toEqual(["left m2", "join m2"]);
  });

  test("runs at most 64 verifications at a time", () => {
    const b = SwimBench.started();
    const names = Array.from({ length: 200 }, (_, index) => `m${index + 20}`);
    for (const name of names) b.receive(from, aliveClaim(name));
    b.takePackets();
    for (const name of names) b.receive(from, aliveClaim(name, { ...elsewhere, incarnation: 9 }));
    expect(b.swim.counters.inquiries).toBe(64);
    expect(b.takePackets()).toHaveLength(128);
  });
});

test("ignores stale gossip about the old address after a move", () => {
  const b = bench();
  b.receive(from, claim(7));
  b.run(patience);
  expect(b.delegate.events.splice(0)).toEqual(["update m2"]);
  const members = [memberState("m2", { incarnation: 5, state: "dead" })];
  for (let round = 0; round < 5; round += 1) {
    b.receive(from, aliveClaim("m2", { incarnation: 5 }));
    b.receive(from, { kind: "suspect", node: "m2", incarnation: 5, from: "m3" });
    b.receive(from, { kind: "dead", node: "m2", incarnation: 5, from: "m3" });
    b.request({ kind: "push-pull", join: false, members, userState: new Uint8Array() });
    answer(b, claimed);
    b.run(patience);
  }
  expect(b.view().m2).toBe("alive 7");
  expect(addressOf(b)).toBe(9);
  expect(b.delegate.events).toEqual([]);
});

test("logs a persistent name conflict once per minute", () => {
  const b = bench("alive", 1_000);
  const told = (): number =>
    b.host.lines.filter((line) => line.startsWith("error Conflicting address for m2.")).length;
  for (let second = 0; second < 60; second += 5) {
    b.receive(from, claim(6));
    answer(b, held, claimed);
    b.run(5_000);
    b.receive(from, aliveClaim("m2", { incarnation: 6 + second }));
  }
  expect(told()).toBe(1);
  b.receive(from, claim(6));
  answer(b, held, claimed);
  expect(told()).toBe(2);
  expect(b.swim.counters.conflicts).toBe(13);
  expect(b.delegate.events.filter((event) => event.startsWith("conflict"))).toHaveLength(2);
});
