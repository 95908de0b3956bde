import { describe, expect, test } from "vitest";
import { toIpv4MappedIp } from "../../../src/base/cluster/address.ts";
import { seconds } from "../../../src/base/units.ts";
import { handleAlive, isValidAliveMessage } from "../../../src/swim/alive.ts";
import { createSwimContext } from "../../../src/swim/context.ts";
import { MemberTable } from "../../../src/swim/members/member-table.ts";
import { handleDeadMessage, handleSuspectMessage } from "../../../src/swim/suspect-dead.ts";
import { decodePacket } from "../../../src/wire/packet.ts";
import type {
  DeadMessage,
  PacketMessage,
  SuspectMessage,
} from "../../../src/wire/swim-messages.ts";
import { ackPings, deliver, readLog, startQuietNode } from "../../support/cluster/swim-fixtures.ts";
import {
  makeAliveMessage,
  noBytes,
  SwimHarness,
  swimConfig,
  TestDelegate,
  TestHost,
  text,
} from "../../support/cluster/swim-host.ts";

const from = "10.0.0.2:7946";

const suspect = (node: string, accuser: string, incarnation = 1): SuspectMessage => ({
  kind: "suspect",
  node,
  incarnation,
  from: accuser,
});

const dead = (node: string, accuser: string, incarnation = 1): DeadMessage => ({
  kind: "dead",
  node,
  incarnation,
  from: accuser,
});

/** Starts a node that knows `peerCount` members named m2, m3, ... */
function startWithPeers(peerCount: number): SwimHarness {
  const bench = SwimHarness.started();
  for (let number = 2; number < 2 + peerCount; number += 1)
    bench.receive(from, makeAliveMessage(`m${number}`));
  bench.delegate.events.length = 0;
  return bench;
}

/** Pings the node and returns the broadcasts piggybacked on its ack. */
function takePiggybacked(bench: SwimHarness): PacketMessage[] {
  bench.takePackets();
  const anonymous = { sourceIp: new Uint8Array(), sourcePort: 0, sourceNode: "" };
  bench.receive(from, { kind: "ping", seq: 1, node: "", ...anonymous });
  return bench.takePackets()[0]?.messages.slice(1) ?? [];
}

describe("alive messages", () => {
  test("does not treat the IPv4-mapped form of an address as an address change, and rebroadcasts it unchanged", () => {
    const bench = startWithPeers(1);
    const ip = toIpv4MappedIp(makeAliveMessage("m2").ip);
    bench.receive(from, makeAliveMessage("m2", { incarnation: 2, ip }));
    expect(bench.delegate.events).toEqual([]);
    expect(bench.swim.members.get("m2")).toMatchObject({ incarnation: 2, address: { ip } });
    expect(takePiggybacked(bench)).toContainEqual(makeAliveMessage("m2", { incarnation: 2, ip }));
  });

  test("adds an unknown member and rebroadcasts its alive message", () => {
    const bench = SwimHarness.started();
    bench.receive(from, makeAliveMessage("m2"));
    expect(bench.delegate.events).toEqual(["join m2"]);
    expect(bench.view()).toEqual({ m2: "alive 1", me: "alive 1" });
    expect(takePiggybacked(bench)).toContainEqual(makeAliveMessage("m2"));
    expect(bench.swim.members.get("m2")).toMatchObject({ meta: text("meta"), changedAt: 0 });
  });

  test("reports an update for changed metadata but not for changed versions", () => {
    const bench = startWithPeers(1);
    bench.receive(from, makeAliveMessage("m2", { incarnation: 2, meta: text("new") }));
    const versions = Uint8Array.of(1, 5, 2, 2, 5, 4);
    bench.receive(from, makeAliveMessage("m2", { incarnation: 3, meta: text("new"), versions }));
    expect(bench.delegate.events).toEqual(["update m2"]);
    expect(bench.swim.members.get("m2")).toMatchObject({
      meta: text("new"),
      versions,
      incarnation: 3,
    });
  });

  test("clears a suspicion on a newer alive message without notifying the delegate", () => {
    const bench = startWithPeers(1);
    bench.receive(from, suspect("m2", "m9"), makeAliveMessage("m2", { incarnation: 2 }));
    bench.run(900);
    expect(bench.view()).toMatchObject({ m2: "alive 2" });
    expect(bench.delegate.events).toEqual([]);
  });

  test("reports a join when a dead or left member comes back", () => {
    const bench = startWithPeers(2);
    bench.receive(from, dead("m2", "m3"), dead("m3", "m3"));
    bench.receive(
      from,
      makeAliveMessage("m2", { incarnation: 2 }),
      makeAliveMessage("m3", { incarnation: 2 }),
    );
    expect(bench.delegate.events).toEqual(["dead m2", "left m3", "join m2", "join m3"]);
  });

  test("ignores an alive message that is not newer and does not rebroadcast it", () => {
    const bench = startWithPeers(1);
    while (bench.swim.queuedBroadcasts > 0) takePiggybacked(bench);
    bench.receive(from, makeAliveMessage("m2", { meta: text("other") }));
    expect(bench.delegate.events).toEqual([]);
    expect(bench.swim.queuedBroadcasts).toBe(0);
    expect(bench.swim.members.get("m2")).toMatchObject({ meta: text("meta") });
  });

  test.for([
    { gone: 30_000, view: { m2: "left 8", m3: "dead 8" } },
    { gone: 30_001, view: { m2: "alive 1", m3: "alive 1" } },
  ])(
    "accepts a lower incarnation for a dead or left member that responds, only after 30 s (elapsed: $gone ms, expected: $view)",
    ({ gone, view }) => {
      const bench = SwimHarness.started();
      for (const name of ["m2", "m3"]) {
        bench.receive(from, makeAliveMessage(name, { incarnation: 8 }), dead(name, "m2", 8));
      }
      bench.run(gone);
      bench.receive(from, makeAliveMessage("m2"), makeAliveMessage("m3"));
      ackPings(bench);
      expect(bench.view()).toMatchObject(view);
    },
  );

  test("immediately accepts a new address for a member that left, at any incarnation", () => {
    const bench = SwimHarness.started();
    bench.receive(from, makeAliveMessage("m2", { incarnation: 8 }), dead("m2", "m2", 8));
    bench.receive(from, makeAliveMessage("m2", { ip: Uint8Array.of(10, 0, 0, 9) }));
    expect(bench.view()).toMatchObject({ m2: "alive 1" });
    expect(bench.swim.members.get("m2")?.address.ip).toEqual(Uint8Array.of(10, 0, 0, 9));
    expect(bench.delegate.events.at(-1)).toBe("join m2");
  });

  test("substitutes the bind port for port 0, including in the rebroadcast", () => {
    const bench = SwimHarness.started({ bindPort: 7_999 });
    bench.receive(from, makeAliveMessage("m2", { port: 0 }));
    expect(bench.swim.members.get("m2")?.address.port).toBe(7_999);
    expect(takePiggybacked(bench)).toContainEqual(makeAliveMessage("m2", { port: 7_999 }));
  });

  test("ignores and counts an alive message with invalid versions", () => {
    const bench = SwimHarness.started();
    bench.receive(from, makeAliveMessage("m2", { versions: Uint8Array.of(5, 1, 2, 2, 5, 5) }));
    expect(bench.view()).toEqual({ me: "alive 1" });
    expect(bench.swim.counters.claimsRefused).toBe(1);
  });
});

describe("messages about the local node", () => {
  test.for([
    { claim: suspect("me", "m2"), line: "warn Refuting a suspect message (from: m2)" },
    { claim: dead("me", "m2"), line: "warn Refuting a dead message (from: m2)" },
    { claim: dead("me", "me"), line: "warn Refuting a dead message (from: me)" },
    {
      claim: makeAliveMessage("me", { ip: Uint8Array.of(10, 0, 0, 1), meta: text("old") }),
      line: "warn Refuting an alive message for 'me' (10.0.0.1:7946)",
    },
  ])("refutes an incorrect $claim.kind message with a higher incarnation", ({ claim, line }) => {
    const bench = startWithPeers(1);
    bench.receive(from, claim);
    expect(bench.host.lines).toContain(line);
    expect(bench.view()).toMatchObject({ me: "alive 2" });
    expect(bench.swim.healthScore).toBe(1);
    expect(bench.swim.counters.refutations).toBe(1);
    const ip = Uint8Array.of(10, 0, 0, 1);
    expect(takePiggybacked(bench)).toContainEqual(makeAliveMessage("me", { ip, incarnation: 2 }));
    expect(bench.delegate.events).toEqual([]);
  });

  test("refutes an accusation that has a higher incarnation with that incarnation plus one", () => {
    const bench = startWithPeers(1);
    bench.receive(from, suspect("me", "m2", 40));
    expect(bench.view()).toMatchObject({ me: "alive 41" });
  });

  test("queues a refutation without invalidating the local node's initial alive message", () => {
    const bench = SwimHarness.started();
    bench.receive(from, suspect("me", "m2"));
    expect(bench.swim.queuedBroadcasts).toBe(2);
    bench.receive(from, suspect("me", "m2", 2));
    expect(bench.swim.queuedBroadcasts).toBe(2);
  });

  test("does not refute a correct alive message", () => {
    const bench = startWithPeers(1);
    bench.receive(from, makeAliveMessage("me", { ip: Uint8Array.of(10, 0, 0, 1) }));
    expect(bench.view()).toMatchObject({ me: "alive 1" });
  });

  test("reports a name conflict without raising the local incarnation", () => {
    const bench = startWithPeers(1);
    bench.receive(from, makeAliveMessage("me", { incarnation: 7, ip: Uint8Array.of(10, 0, 0, 9) }));
    expect(bench.view()).toMatchObject({ me: "alive 1" });
    expect(bench.delegate.events).toEqual(["rival 10.0.0.9:7946 alive 7 by gossip"]);
  });
});

/**
 * A node without a prober, so that suspicions depend only on the messages that the test injects.
 */
class ProbelessNode {
  readonly host = new TestHost();
  readonly delegate = new TestDelegate();
  readonly ctx = createSwimContext(swimConfig(), this.host, this.delegate, () => {});
  now = 0;

  constructor(peerCount: number) {
    this.ctx.self.setAlive(0, text("meta"));
    for (let number = 2; number < 2 + peerCount; number += 1) {
      handleAlive(this.ctx, 0, makeAliveMessage(`m${number}`));
    }
    this.delegate.events.length = 0;
    this.takeQueued();
  }

  suspect(...accusers: string[]): void {
    for (const accuser of accusers)
      handleSuspectMessage(this.ctx, this.now, suspect("m2", accuser));
  }

  stateAfter(time: number): string | undefined {
    this.now += time;
    this.host.timers.runDue(this.now);
    return this.ctx.members.get("m2")?.state;
  }

  /** Drains the broadcast queue and returns its messages. */
  takeQueued(): PacketMessage[] {
    const frames: Uint8Array[] = [];
    while (this.ctx.queue.length > 0) frames.push(...this.ctx.queue.take(2, 1_400));
    return frames.flatMap((frame) => decodePacket(frame).messages);
  }
}

describe("suspicion timeout", () => {
  test("declares a suspect dead after exactly 4 s in a three-node LAN cluster", () => {
    const bench = new ProbelessNode(2);
    bench.suspect("m3");
    expect(bench.stateAfter(3_999)).toBe("suspect");
    bench.takeQueued();
    expect(bench.stateAfter(1)).toBe("dead");
    expect(bench.host.lines).toContain(
      "info Marking m2 as failed, suspect timeout reached (0 peer confirmations)",
    );
    expect(bench.takeQueued()).toContainEqual(dead("m2", "me"));
    expect(bench.delegate.events).toEqual(["dead m2"]);
  });

  test.for([
    { accusers: ["m3"], timeout: 24_000, degraded: 1 },
    { accusers: ["m3", "m4"], timeout: 11_381, degraded: 1 },
    { accusers: ["m3", "m4", "m5"], timeout: 4_000, degraded: 0 },
    { accusers: ["m3", "m4", "m4", "m3"], timeout: 11_381, degraded: 1 },
    { accusers: ["m3", "m4", "m5", "m6", "m7"], timeout: 4_000, degraded: 0 },
  ])(
    "declares a suspect accused by $accusers dead after $timeout ms in a ten-node cluster",
    (row) => {
      const bench = new ProbelessNode(9);
      bench.suspect(...row.accusers);
      expect(bench.stateAfter(row.timeout - 1)).toBe("suspect");
      expect(bench.stateAfter(1)).toBe("dead");
      expect(bench.ctx.counters.suspicionsDegraded).toBe(row.degraded);
    },
  );

  test.for([
    { how: "left", since: 60_000, other: 30 },
    { how: "failed", since: 60_000, other: 30 },
    { how: "failed", since: 1_000, other: 30 },
  ])(
    "excludes members that $how $since ms ago from the expected number of suspicion confirmations",
    ({ how, other, since }) => {
      const bench = new ProbelessNode(2 + other);
      for (let number = 4; number < 4 + other; number += 1) {
        const name = `m${number}`;
        handleDeadMessage(bench.ctx, 0, dead(name, how === "left" ? name : "m3"));
      }
      bench.now = since;
      bench.suspect("m3");
      expect(bench.stateAfter(3_999)).toBe("suspect");
      expect(bench.stateAfter(1)).toBe("dead");
    },
  );

  test("declares a suspect dead immediately when a confirmation moves the deadline into the past", () => {
    const bench = new ProbelessNode(9);
    bench.suspect("m3");
    expect(bench.stateAfter(12_000)).toBe("suspect");
    bench.suspect("m4");
    expect(bench.stateAfter(0)).toBe("dead");
  });

  test("rebroadcasts the first suspect message and each confirmation that counts towards the timeout", () => {
    const bench = new ProbelessNode(9);
    const rebroadcast = ["m3", "m3", "m4", "m4", "m5", "m6"].map((accuser) => {
      bench.suspect(accuser);
      return bench.takeQueued().length > 0;
    });
    expect(rebroadcast).toEqual([true, false, true, false, true, false]);
  });

  test("does not let a refuted suspicion's timer end a later suspicion", () => {
    const bench = new ProbelessNode(2);
    bench.suspect("m3");
    bench.stateAfter(900);
    handleAlive(bench.ctx, bench.now, makeAliveMessage("m2", { incarnation: 2 }));
    handleSuspectMessage(bench.ctx, bench.now, suspect("m2", "m3", 2));
    expect(bench.stateAfter(3_999)).toBe("suspect");
    expect(bench.stateAfter(1)).toBe("dead");
  });
});

test("rejects new members when the table is full but still updates known ones", () => {
  const host = new TestHost();
  const members = new MemberTable(host.random, 3);
  const ctx = createSwimContext(swimConfig(), host, new TestDelegate(), () => {});
  Object.assign(ctx, { members });
  ctx.self.setAlive(0, noBytes);
  for (const name of ["m2", "m3", "m4", "m5"]) handleAlive(ctx, 0, makeAliveMessage(name));
  handleAlive(ctx, 0, makeAliveMessage("m3", { incarnation: 2 }));
  expect([...members.all()].map(({ name }) => name).sort()).toEqual(["m2", "m3", "me"]);
  expect(members.get("m3")?.incarnation).toBe(2);
  expect(ctx.counters.claimsRefused).toBe(2);
});

test("ignores suspect and dead messages that are stale or about unknown members", () => {
  const bench = startWithPeers(1);
  bench.receive(from, makeAliveMessage("m2", { incarnation: 5 }));
  bench.receive(from, suspect("m9", "m3"), suspect("m2", "m3", 4), dead("m9", "m3"));
  expect(bench.view()).toEqual({ m2: "alive 5", me: "alive 1" });
});

test("marks a member that declares itself dead as left, and ignores later dead messages about a departed member", () => {
  const bench = startWithPeers(2);
  bench.receive(from, dead("m2", "m2"), dead("m3", "m2"));
  bench.receive(from, dead("m2", "m3", 2), dead("m3", "m3", 2), suspect("m3", "m2", 3));
  expect(bench.view()).toMatchObject({ m2: "left 1", m3: "dead 1" });
  expect(bench.delegate.events).toEqual(["left m2", "dead m3"]);
});

describe("alive message validation", () => {
  test.for([
    {
      title: "a single protocol version",
      changes: { versions: Uint8Array.of(2, 2, 2, 2, 5, 5) },
      isValid: true,
    },
    { title: "a one-character name", changes: { node: "a" }, isValid: true },
    {
      title: "1,280 bytes of name and metadata",
      changes: { meta: new Uint8Array(1_278) },
      isValid: true,
    },
    {
      title: "1,281 bytes of name and metadata",
      changes: { meta: new Uint8Array(1_279) },
      isValid: false,
    },
    {
      title: "the longest name and no metadata",
      changes: { node: "a".repeat(1_280), meta: undefined },
      isValid: true,
    },
  ])("returns $isValid for $title", ({ changes, isValid }) => {
    expect(isValidAliveMessage(makeAliveMessage("m2", changes))).toBe(isValid);
  });

  test.for([
    { validateNames: true, names: ["m2", "me"] },
    { validateNames: false, names: ["m2", "m_3", "me"] },
  ])("knows $names if validateNames is $validateNames", ({ names, validateNames }) => {
    const node = startQuietNode(1, { validateNames });
    deliver(node, makeAliveMessage("m_3"));
    expect(Object.keys(node.view())).toEqual(names);
    expect(node.swim.counters).toMatchObject({
      claimsRefused: 3 - names.length,
      aliveClaims: names.length - 1,
    });
  });
});

test("keeps the port of an alive message, and follows a change of port after a leave", () => {
  const node = startQuietNode(1);
  deliver(node, dead("m2", "m2"), makeAliveMessage("m2", { port: 7_000 }));
  expect(node.swim.members.get("m2")?.address.port).toBe(7_000);
  expect(readLog(node)).toEqual(["info Member m2 moved from 10.0.0.2:7946 to 10.0.0.2:7000"]);
});

test("accepts new members while it is leaving", () => {
  const node = startQuietNode(1);
  node.swim.leave(0, 1_000, () => {});
  deliver(node, makeAliveMessage("m3"));
  expect(node.view().m3).toBe("alive 1");
});

test("reserves a failed member's name for 30 s after the failure", () => {
  const node = startQuietNode(1, { verifyAddressChanges: false });
  node.run(seconds(40));
  deliver(node, dead("m2", "m3"));
  const states = [seconds(30), 1].map((delay) => {
    node.run(delay);
    deliver(node, makeAliveMessage("m2", { port: 7_000, incarnation: 2 }));
    return node.view().m2;
  });
  expect(states).toEqual(["dead 1", "alive 2"]);
  expect(node.swim.counters.inquiries).toBe(0);
});

test("reports a suspicion and its refutation to the host, but no other update", () => {
  const node = startQuietNode(1);
  node.run(500);
  deliver(node, suspect("m2", "m3"));
  expect([node.host.suspicionChanges, node.swim.isSuspected("m2")]).toEqual([1, true]);
  node.run(300);
  deliver(node, makeAliveMessage("m2", { incarnation: 2 }));
  expect([node.host.suspicionChanges, node.swim.isSuspected("m2")]).toEqual([2, false]);
  expect(node.host.observations.at(-1)).toMatchObject({ kind: "cleared", after: 300 });
  deliver(node, makeAliveMessage("m2", { incarnation: 3 }));
  expect(node.host.suspicionChanges).toBe(2);
  expect(readLog(node)).toEqual([]);
});

test("probes a member for its last alive message only once it has been dead for 30 s", () => {
  const { ctx } = new ProbelessNode(0);
  const alive = makeAliveMessage("m2");
  handleAlive(ctx, 0, alive);
  handleDeadMessage(ctx, 0, dead("m2", "m3"));
  const states = [seconds(30), seconds(30) + 1].map((now) => {
    handleAlive(ctx, now, alive);
    return { state: ctx.members.get("m2")?.state, probes: ctx.nameProbe.size };
  });
  expect(states).toEqual([
    { state: "dead", probes: 0 },
    { state: "dead", probes: 1 },
  ]);
});
