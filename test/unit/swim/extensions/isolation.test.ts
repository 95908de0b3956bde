import { describe, expect, test } from "vitest";
import { handleAlive } from "../../../../src/swim/alive.ts";
import { createSwimContext } from "../../../../src/swim/context.ts";
import { IsolationTracker } from "../../../../src/swim/extensions/isolation.ts";
import { createMemberRecord, type MemberRecord } from "../../../../src/swim/members/member.ts";
import { handlePeerContact, handleSuspectMessage } from "../../../../src/swim/suspect-dead.ts";
import type { SuspectMessage } from "../../../../src/wire/swim-messages.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  SwimHarness,
  stockVersions,
  swimConfig,
  TestDelegate,
  TestHost,
} from "../../../support/cluster/swim-host.ts";

/** Starts a node that knows `peerCount` members. */
function setup(peerCount: number, isolation = true): SwimHarness {
  const started = SwimHarness.started({ isolation });
  for (let number = 2; number < 2 + peerCount; number += 1) {
    started.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  return started;
}

function suspectNames({ swim }: SwimHarness): string[] {
  const found = [...swim.members.all()].filter(({ state }) => state === "suspect");
  return found.map(({ name }) => name).toSorted();
}

const suspect = (node: string, from: string, incarnation = 1): SuspectMessage => ({
  kind: "suspect",
  node,
  incarnation,
  from,
});

/**
 * Returns the members named in gossiped suspect messages, excluding those sent with a ping to the
 * suspect itself.
 */
function takeGossipedSuspects(bench: SwimHarness): string[] {
  const packets = bench.takePackets().filter(({ messages }) => messages[0]?.kind !== "ping");
  const messages = packets.flatMap((packet) => packet.messages);
  return messages.flatMap((message) => (message.kind === "suspect" ? [message.node] : []));
}

describe("an isolated node", () => {
  test("an isolated node does not gossip its suspicions and withdraws them when it next receives a packet", () => {
    const node = setup(9);
    node.run(6_000);
    expect(suspectNames(node)).not.toEqual([]);
    expect(takeGossipedSuspects(node)).toEqual([]);
    node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    expect(suspectNames(node)).toEqual([]);
    node.run(30_000);
    expect(node.delegate.events.filter((event) => event.startsWith("join"))).toHaveLength(9);
  });

  test("gossips and keeps its suspicions if the isolation check is disabled", () => {
    const node = setup(9, false);
    node.run(6_000);
    expect(takeGossipedSuspects(node)).not.toEqual([]);
    node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    expect(suspectNames(node)).not.toEqual([]);
  });

  test.for([1, 2, 3, 9])("still declares all %i peers dead while isolated", (peerCount) => {
    const [withCheck, withoutCheck] = [true, false].map((isolation) => {
      const node = setup(peerCount, isolation);
      node.run(180_000);
      return node.delegate.events.filter((event) => event.startsWith("dead")).length;
    });
    expect(withCheck).toBe(peerCount);
    expect(withCheck).toBe(withoutCheck);
  });

  test.for([
    { others: 1, isolation: true },
    { others: 1, isolation: false },
    { others: 9, isolation: true },
    { others: 9, isolation: false },
  ])(
    "declares the first of $others unresponsive peers dead after the maximum suspicion timeout (isolation check: $isolation)",
    (row) => {
      const node = setup(row.others, row.isolation);
      while (suspectNames(node).length === 0) node.run(100);
      const suspectedAt = node.now;
      while (!node.delegate.events.some((event) => event.startsWith("dead"))) node.run(100);
      expect(Math.round((node.now - suspectedAt) / 1_000)).toBe(row.others === 1 ? 4 : 24);
    },
  );

  test("extends a confirmed suspicion to the maximum timeout while isolated", () => {
    const times = [true, false].map((isolation) => {
      const node = setup(9, isolation);
      for (const from of ["m3", "m4", "m5"]) node.receive("10.0.0.3:7946", suspect("m2", from));
      while (!node.delegate.events.includes("dead m2")) node.run(100);
      return Math.round(node.now / 1_000);
    });
    expect(times).toEqual([24, 4]);
  });
});

describe("a node that receives packets", () => {
  test("gossips its suspicions", () => {
    const node = setup(9);
    const seen = new Set<string>();
    for (let second = 0; second < 8; second += 1) {
      node.run(1_000);
      node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
      for (const name of takeGossipedSuspects(node)) seen.add(name);
    }
    expect(suspectNames(node)).not.toEqual([]);
    expect([...seen].toSorted()).toEqual(suspectNames(node));
  });

  test("keeps a suspicion raised during isolation once a peer confirms it", () => {
    const node = setup(9);
    node.run(6_000);
    const [name = ""] = suspectNames(node);
    node.receive("10.0.0.9:7946", suspect(name, "m99"));
    expect(suspectNames(node)).toEqual([name]);
    while (!node.delegate.events.includes(`dead ${name}`)) {
      node.run(500);
      node.receive("10.0.0.9:7946", makeAliveMessage("m9"));
    }
  });
});

test("keeps a peer's suspicion of a member that was suspected and refuted during the isolation", () => {
  const ctx = createSwimContext(swimConfig(), new TestHost(), new TestDelegate(), () => {});
  handleAlive(ctx, 0, makeAliveMessage("m2"));
  handleSuspectMessage(ctx, 0, suspect("m2", "me"), "isolation");
  handleAlive(ctx, 1, makeAliveMessage("m2", { incarnation: 2 }));
  handleSuspectMessage(ctx, 2, suspect("m2", "m3", 2));
  handlePeerContact(ctx, 3);
  expect(ctx.members.get("m2")?.state).toBe("suspect");
});

describe("IsolationTracker", () => {
  function declarePrivately() {
    const member = createMemberRecord(5, {
      name: "m2",
      address: address("10.0.0.2:1"),
      meta: noBytes,
      versions: stockVersions,
    });
    const tracker = new IsolationTracker();
    tracker.addPrivateVerdict(5, member);
    return { member, tracker };
  }

  test("returns each private suspect at the first contact only", () => {
    const tracker = new IsolationTracker();
    expect(tracker.hasPrivateState).toBe(false);
    tracker.addPrivateSuspect("m2");
    expect(tracker.hasPrivateState).toBe(true);
    expect(tracker.recordContact(7)).toEqual(["m2"]);
    expect(tracker.recordContact(8)).toEqual([]);
    expect([8, 9].map((instant) => tracker.isSilentSince(instant))).toEqual([false, true]);
  });

  test("keeps a verdict private until it is confirmed", () => {
    const { member, tracker } = declarePrivately();
    const verdicts = tracker.getPrivateVerdicts(() => member);
    expect(verdicts).toEqual([{ member, declaredAt: 5, attempts: 0 }]);
    expect([tracker.hasPrivateState, tracker.isPrivate(member)]).toEqual([true, true]);
    for (const verdict of verdicts) tracker.confirmVerdict(verdict);
    expect([tracker.hasPrivateState, tracker.isPrivate(member)]).toEqual([false, false]);
  });

  test.for<[string, (member: MemberRecord) => MemberRecord]>([
    ["has returned", (member) => Object.assign(member, { state: "alive" })],
    ["has died again", (member) => Object.assign(member, { changedAt: 9 })],
    ["was reaped and added again", (member) => ({ ...member })],
  ])("drops the verdict on a member that %s", ([, change]) => {
    const { member, tracker } = declarePrivately();
    const changed = change(member);
    expect(tracker.isPrivate(changed)).toBe(false);
    expect(tracker.getPrivateVerdicts(() => changed)).toEqual([]);
  });
});
