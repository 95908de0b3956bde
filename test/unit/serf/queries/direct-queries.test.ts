import { describe, expect, test } from "vitest";
import { type QueryMessage, queryFlagNoBroadcast } from "../../../../src/wire/serf-messages.ts";
import { startRecordedQuery } from "../../../support/cluster/query-recorder.ts";
import { emptySnapshot, type NodeOptions } from "../../../support/cluster/serf-cluster.ts";
import { peerAddress, SerfHarness } from "../../../support/cluster/serf-harness.ts";

describe("sending a direct query", () => {
  const direct = { members: ["lb", "unknown", "self"], isAlsoGossiped: false };
  const params = { direct, requestAck: false };

  function startSender(options: NodeOptions = {}): SerfHarness {
    const local = new SerfHarness(options);
    local.receiveAlive("lb", 1);
    local.receiveAlive("bystander", 2);
    local.takeSent();
    return local;
  }

  test("sends only the named peer one packet, with the alive message before the query", () => {
    const local = startSender();
    startRecordedQuery(local.cluster, local.node, params);
    expect(local.node.sent.map(({ to }) => to)).toEqual([peerAddress(1)]);
    expect(local.takeSent().map(({ message }) => message.kind)).toEqual(["alive", "user"]);
    expect(local.serf.stats()).toMatchObject({ queryQueue: 0, queryTime: 1 });
  });

  test("reuses the Lamport time until a query is gossiped, which gets a later one", () => {
    const local = startSender();
    const sent = [false, false, true, false].map((isAlsoGossiped) => {
      startRecordedQuery(local.cluster, local.node, {
        ...params,
        direct: { ...direct, isAlsoGossiped },
      });
      return local.takeSerfSent()[0]?.message;
    });
    expect(sent).toMatchObject([
      { ltime: 1, flags: queryFlagNoBroadcast },
      { ltime: 1, flags: queryFlagNoBroadcast },
      { ltime: 2, flags: 0 },
      { ltime: 3, flags: queryFlagNoBroadcast },
    ]);
  });

  test.for([
    { history: "no query", gossiped: [], times: [] },
    { history: "a direct query", gossiped: [false], times: [1] },
    { history: "a direct and a gossiped query", gossiped: [false, true], times: [] },
  ])("after $history, a leave gossips pings at the times $times", ({ gossiped, times }) => {
    const local = startSender();
    for (const isAlsoGossiped of gossiped)
      startRecordedQuery(local.cluster, local.node, {
        ...params,
        direct: { ...direct, isAlsoGossiped },
      });
    local.serf.leave(local.cluster.now, () => {});
    local.run(1_000);
    const pings = local
      .takeSerfSent()
      .map(({ message }) => message as QueryMessage)
      .filter(({ name }) => name === "_serf_ping");
    expect(new Set(pings.map(({ ltime }) => ltime))).toEqual(new Set(times));
  });

  test.for([
    { reason: "does not fit beside the tags", overrides: { payload: new Uint8Array(850) } },
    {
      reason: "has too many recipients",
      overrides: { direct: { ...direct, members: new Array(257).fill("lb") } },
    },
  ])("gossips a query that $reason", ({ overrides }) => {
    const local = startSender({ tags: new Map([["note", "x".repeat(490)]]) });
    startRecordedQuery(local.cluster, local.node, { ...params, ...overrides });
    local.run(1_000);
    const flags = local.takeSerfSent().map(({ message }) => (message as QueryMessage).flags);
    expect(new Set(flags)).toEqual(new Set([0]));
  });
});

describe("receiving a direct query", () => {
  const query: QueryMessage = {
    kind: "query",
    ltime: 1,
    id: 0,
    ...peerAddress(1),
    sourceNode: "web",
    filters: undefined,
    flags: queryFlagNoBroadcast,
    relayFactor: 0,
    timeout: 1_000,
    name: "lb-drained",
    payload: undefined,
  };

  test("keeps its time out of the snapshot, so that a restart does not ignore the next query", () => {
    const local = new SerfHarness({ snapshot: emptySnapshot });
    const listClocks = () => local.node.records.filter(({ kind }) => kind === "query-clock");
    local.receiveSerf(query);
    expect(listClocks()).toEqual([]);
    local.receiveSerf({ ...query, id: 1, flags: 0 });
    expect(listClocks()).toEqual([{ kind: "query-clock", ltime: 1 }]);
  });

  test("delivers the queries of 2,000 drains at one Lamport time, and advances the clock once", () => {
    const local = new SerfHarness();
    for (let drain = 0; drain < 2_000; drain += 1) {
      for (let poll = 0; poll < 6; poll += 1) local.receiveSerf({ ...query, id: 6 * drain + poll });
      local.run(100);
    }
    expect(local.node.events.filter(({ kind }) => kind === "query")).toHaveLength(12_000);
    expect(local.serf.stats()).toMatchObject({ queryQueue: 0, queryTime: 2 });
  });
});
