import { describe, expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { LamportClock } from "../../../src/serf/lamport-clock.ts";
import { replaySnapshot } from "../../../src/serf/snapshot/snapshot-replay.ts";
import { encodeQueryFilter, encodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import type { QueryMessage, SerfMessage } from "../../../src/wire/serf-messages.ts";
import { startRecordedQuery } from "../../support/cluster/query-recorder.ts";
import {
  type ClusterNode,
  emptySnapshot,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";
import { peerAddress, remoteState, SerfHarness } from "../../support/cluster/serf-harness.ts";

const hex = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString("hex");
const text = (value: string): Uint8Array => Uint8Array.from(Buffer.from(value));

function query(overrides: Partial<QueryMessage>): QueryMessage {
  return {
    kind: "query",
    ltime: 4,
    id: 77,
    ...peerAddress(50),
    sourceNode: "asker",
    filters: undefined,
    flags: 0,
    relayFactor: 0,
    timeout: 10_000,
    name: "load",
    payload: undefined,
    ...overrides,
  };
}

/** Runs for two seconds and returns the Serf messages that the node sent. */
function collectGossip(local: SerfHarness): { payload: Uint8Array; message: SerfMessage }[] {
  local.takeSent();
  local.run(seconds(2));
  return local.takeSerfSent();
}

describe("Serf conformance", () => {
  test("encodes an empty LeftMembers as an empty array and absent filters as nil", () => {
    expect(hex(encodeSerfMessage(remoteState()))).toContain(`${hex(text("LeftMembers"))}90`);
    expect(hex(encodeSerfMessage(query({})))).toContain(`${hex(text("Filters"))}c0`);
  });

  test("sends version byte 1 and the local coordinate in a UDP ack", () => {
    const local = new SerfHarness();
    local.takeSent();
    const { ip, port } = peerAddress(2);
    local.receive({
      kind: "ping",
      seq: 7,
      node: "self",
      sourceIp: ip,
      sourcePort: port,
      sourceNode: "peer",
    });
    const [sent] = local.takeSent();
    const payload = sent?.message.kind === "ack" ? sent.message.payload : undefined;
    const zero = "cb0000000000000000";
    expect(hex(payload)).toBe(
      [
        "0184",
        `aa${hex(text("Adjustment"))}${zero}`,
        `a5${hex(text("Error"))}cb3ff8000000000000`,
        `a6${hex(text("Height"))}cb3ee4f8b588e368f1`,
        `a3${hex(text("Vec"))}98${zero.repeat(8)}`,
      ].join(""),
    );
  });

  test("sends 512 event slots in a push/pull", () => {
    const local = new SerfHarness();
    expect(local.pushPull(remoteState()).events).toHaveLength(512);
  });

  test("gives the first user event Lamport time 1, and does not advance the clock when it witnesses the same time twice", () => {
    const local = new SerfHarness();
    local.receiveAlive("peer", 2);
    local.serf.userEvent(local.cluster.now, "deploy", text(""), false);
    const events = collectGossip(local).filter(({ message }) => message.kind === "user-event");
    expect(events[0]?.message).toMatchObject({ ltime: 1 });
    const clock = new LamportClock();
    clock.witness(5);
    clock.witness(5);
    expect(clock.time).toBe(6);
  });

  test("refutes a leave intent about the local node with a later join intent", () => {
    const local = new SerfHarness();
    local.receiveAlive("peer", 2);
    local.run(seconds(3));
    local.receiveSerf({ kind: "leave", ltime: 9, node: "self", prune: false });
    const joinIntents = collectGossip(local).map(({ message }) => message);
    expect(joinIntents.length).toBeGreaterThan(0);
    for (const intent of joinIntents)
      expect(intent).toEqual({ kind: "join", ltime: 10, node: "self" });
    expect(local.serf.local.status).toBe("alive");
  });

  test("marks a SWIM leave without an intent as left, where Serf reports a failure first", () => {
    const local = new SerfHarness();
    local.receiveAlive("peer", 2);
    local.receiveDead("peer", { from: "peer" });
    expect(local.node.view).toMatchObject({ peer: "left" });
    local.receiveSerf({ kind: "leave", ltime: 3, node: "peer", prune: false });
    expect(local.node.view).toMatchObject({ peer: "left" });
    local.run(seconds(2));
    expect(local.node.memberEvents.at(-1)).toBe("member-leave peer");
  });

  test("delivers a user event once and rebroadcasts its original bytes", () => {
    const local = new SerfHarness();
    local.receiveAlive("peer", 2);
    local.run(seconds(3));
    // Encoded as newer go-msgpack versions do, with signed integers and str8.
    const payload = Buffer.from(
      "0384a24343c2a54c54696d65d10007a44e616d65d90178a75061796c6f6164c0",
      "hex",
    );
    local.receiveSerfBytes(payload);
    local.receiveSerfBytes(payload);
    expect(local.node.events.filter(({ kind }) => kind === "user")).toHaveLength(1);
    const transmissions = collectGossip(local);
    expect(transmissions.length).toBeGreaterThan(0);
    for (const copy of transmissions) expect(hex(copy.payload)).toBe(hex(payload));
  });

  test("rebroadcasts a query even if its filters do not match, and treats filter expressions as unanchored", () => {
    const local = new SerfHarness({ tags: new Map([["role", "web-frontend"]]) });
    const filter = (expr: string) => [encodeQueryFilter({ kind: "tag", tag: "role", expr })];
    local.receiveSerf(query({ id: 1, filters: filter("^web$") }));
    expect(local.serf.stats().queryQueue).toBe(1);
    expect(local.node.events).toEqual([]);
    local.receiveSerf(query({ id: 2, filters: filter("front") }));
    expect(local.node.events).toHaveLength(1);
  });

  test("does not respond to a conflict query about its own name", () => {
    const local = new SerfHarness();
    local.takeSent();
    local.receiveSerf(query({ name: "_serf_conflict", payload: text("self") }));
    expect(local.takeSent()).toEqual([]);
    local.receiveSerf(query({ id: 78, name: "_serf_conflict", payload: text("other") }));
    expect(local.takeSent()).toHaveLength(1);
  });

  test("catches up to the peer's event clock in a push/pull, and delivers no past events on a join without replay", () => {
    const local = new SerfHarness();
    local.pushPull(remoteState({ eventLtime: 20 }));
    expect(local.serf.stats().eventTime).toBe(20);
    const cluster = new SerfCluster();
    const [a] = cluster.addJoined(["a", "b"]) as [ClusterNode, ClusterNode];
    for (const name of ["one", "two"]) a.serf.userEvent(cluster.now, name, text(""), false);
    cluster.flush(a);
    cluster.run(100);
    const late = cluster.add("late");
    cluster.join(late, a);
    cluster.run(seconds(60));
    expect(late.serf.stats().eventTime).toBe(3);
    expect(late.events.filter(({ kind }) => kind === "user")).toEqual([]);
  });

  const countJoinIntents = ({ sent }: ClusterNode): number =>
    sent.filter(({ payload }) =>
      Buffer.from(payload).includes(Buffer.from("0182a54c54696d65", "hex")),
    ).length;

  test("broadcasts a join intent after a join but not after a reconnect", () => {
    const cluster = new SerfCluster();
    const plain = { compression: false };
    const a = cluster.add("a", plain);
    const b = cluster.add("b", plain);
    cluster.join(b, a);
    cluster.run(seconds(5));
    expect(countJoinIntents(b)).toBeGreaterThan(0);
    cluster.isolate(b);
    cluster.run(seconds(60));
    cluster.heal(b);
    const before = [countJoinIntents(a), countJoinIntents(b)];
    cluster.run(seconds(180));
    expect(a.view).toEqual({ a: "alive", b: "alive" });
    expect(
      [a, b].some(({ log }) =>
        log.messagesAt("info").some((line) => line.startsWith("attempting reconnect")),
      ),
    ).toBe(true);
    expect([countJoinIntents(a), countJoinIntents(b)]).toEqual(before);
  });

  test("broadcasts no join intent after rejoining from a snapshot", () => {
    const cluster = new SerfCluster();
    const plain = { compression: false };
    const a = cluster.add("a", { ...plain, host: 1 });
    const alive = new Map([["a", { ip: Uint8Array.of(10, 0, 0, 1), port: 7946 }]]);
    const b = cluster.add("b", { ...plain, host: 2, snapshot: { ...emptySnapshot, alive } });
    cluster.run(seconds(10));
    expect([a.view, b.view]).toEqual(Array(2).fill({ a: "alive", b: "alive" }));
    expect([countJoinIntents(a), countJoinIntents(b)]).toEqual([0, 0]);
  });

  test("allows spaces in member names in a snapshot", () => {
    const { alive } = replaySnapshot("alive: a b 10.0.0.1:7946\n", false);
    expect([...alive.keys()]).toEqual(["a b"]);
  });

  test("never sends a query with an empty filter", () => {
    const local = new SerfHarness();
    local.receiveAlive("peer", 2);
    for (const filterNodes of [[], [""]]) {
      for (const filterTags of [new Map<string, string>(), new Map([["", ""]])]) {
        startRecordedQuery(local.cluster, local.node, { filterNodes, filterTags });
      }
    }
    const queries = collectGossip(local).flatMap(({ message }) =>
      message.kind === "query" ? message : [],
    );
    expect(new Set(queries.map(({ filters }) => filters?.length))).toEqual(
      new Set([undefined, 1, 2]),
    );
    for (const filter of queries.flatMap(({ filters }) => filters ?? [])) {
      expect(filter.length).toBeGreaterThan(1);
    }
  });

  test("advertises the protocol versions 01 05 02 02 05 05", () => {
    const local = new SerfHarness();
    local.receiveAlive("peer", 2);
    local.takeSent();
    local.run(seconds(2));
    const advertised = local.takeSent().flatMap(({ message }) => {
      return message.kind === "alive" && message.node === "self" ? [hex(message.versions)] : [];
    });
    expect(new Set(advertised)).toEqual(new Set(["010502020505"]));
  });
});
