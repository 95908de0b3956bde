import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { seconds } from "../../../../src/base/units.ts";
import type { QueryParams } from "../../../../src/serf/queries/query-manager.ts";
import type { QueryResponse } from "../../../../src/wire/serf-messages.ts";
import {
  makeQueryParams,
  QueryRecorder,
  respondToQueries,
  startRecordedQuery,
} from "../../../support/cluster/query-recorder.ts";
import {
  type ClusterNode,
  type ClusterOptions,
  SerfCluster,
} from "../../../support/cluster/serf-cluster.ts";
import { SerfHarness } from "../../../support/cluster/serf-harness.ts";

const threeNames = ["a", "b", "c"];

interface TestCluster {
  readonly cluster: SerfCluster;
  readonly nodes: readonly ClusterNode[];
  /** The node that sends the query. */
  readonly first: ClusterNode;
}

function startCluster(names = threeNames, options: ClusterOptions = {}): TestCluster {
  const cluster = new SerfCluster(options);
  const nodes = names.map((name) =>
    cluster.add(name, { tags: new Map([["role", `web-${name}`]]) }),
  );
  const first = nodes[0] as ClusterNode;
  for (const node of nodes.slice(1)) cluster.join(node, first);
  cluster.run(seconds(5));
  return { cluster, nodes, first };
}

describe("queries in a cluster", () => {
  test("collects an ack and a response from every member, including the sender", () => {
    const { cluster, nodes, first } = startCluster();
    const results = startRecordedQuery(cluster, first);
    expect(results.acks).toEqual([]);
    cluster.run(seconds(1));
    for (const node of nodes) respondToQueries(cluster, [node], `by ${node.serf.local.name}`);
    cluster.run(seconds(1));
    expect(results.acks.toSorted()).toEqual(threeNames);
    expect(results.responses.toSorted()).toEqual(["a: by a", "b: by b", "c: by c"]);
    expect(results.done).toEqual([]);
    expect(first.serf.counters).toMatchObject({ queryAcks: 3, queryResponses: 3 });
  });

  test("calls handleDone once, at the deadline", () => {
    const { cluster, first } = startCluster();
    const results = startRecordedQuery(cluster, first, { timeout: 700 });
    const deadline = cluster.now + 700;
    expect(results.query.deadline).toBe(deadline);
    cluster.run(699);
    expect(results.done).toEqual([]);
    cluster.run(seconds(20));
    expect(results.done).toEqual([deadline]);
  });

  test("ignores responses that arrive after the deadline", () => {
    const { cluster, nodes, first } = startCluster();
    const results = startRecordedQuery(cluster, first, { timeout: 1_000 });
    cluster.run(999.5);
    respondToQueries(cluster, nodes);
    cluster.run(seconds(1));
    expect(results.responses).toEqual([]);
    expect(results.done).toHaveLength(1);
  });

  test("stops collecting responses when the caller ends the query early", () => {
    const { cluster, nodes, first } = startCluster();
    const results = startRecordedQuery(cluster, first);
    cluster.run(seconds(1));
    results.query.end(cluster.now);
    results.query.end(cluster.now);
    const ended = cluster.now;
    respondToQueries(cluster, nodes);
    cluster.run(seconds(20));
    expect(results.responses).toEqual([]);
    expect(results.done).toEqual([ended]);
  });

  test.for<{ what: string; parts: Partial<QueryParams>; acks: string[] }>([
    {
      what: "a list of node names",
      parts: { filterNodes: ["a", "c", "nobody"] },
      acks: ["a", "c"],
    },
    {
      what: "a tag pattern",
      parts: { filterTags: new Map([["role", "b"]]) },
      acks: ["a", "b", "c"],
    },
    {
      what: "an anchored tag pattern",
      parts: { filterTags: new Map([["role", "-b$"]]) },
      acks: ["b"],
    },
    {
      what: "a pattern for an unset tag",
      parts: { filterTags: new Map([["dc", "^$"]]) },
      acks: threeNames,
    },
    {
      what: "both node names and tags",
      parts: { filterNodes: ["a", "b"], filterTags: new Map([["role", "[bc]$"]]) },
      acks: ["b"],
    },
    {
      what: "an invalid regular expression",
      parts: { filterTags: new Map([["role", "("]]) },
      acks: [],
    },
  ])(
    "gets responses only from matching members when filtering by $what",
    ({ parts: overrides, acks }) => {
      const { cluster, nodes, first } = startCluster();
      const results = startRecordedQuery(cluster, first, overrides);
      cluster.run(seconds(1));
      respondToQueries(cluster, nodes);
      cluster.run(seconds(1));
      expect(results.acks.toSorted()).toEqual(acks);
      expect(results.responses.toSorted()).toEqual(acks.map((name) => `${name}: yes`));
    },
  );

  test("collects no acks unless they are requested", () => {
    const { cluster, nodes, first } = startCluster();
    const results = startRecordedQuery(cluster, first, { requestAck: false });
    cluster.run(seconds(1));
    respondToQueries(cluster, nodes);
    cluster.run(seconds(1));
    expect(results.acks).toEqual([]);
    expect(results.responses).toHaveLength(3);
  });

  test("counts each relayed ack and response once", () => {
    const { cluster, nodes, first } = startCluster();
    const results = startRecordedQuery(cluster, first, { relayFactor: 2 });
    cluster.run(seconds(1));
    respondToQueries(cluster, nodes);
    cluster.run(seconds(1));
    expect(results.acks.toSorted()).toEqual(threeNames);
    expect(results.responses.toSorted()).toEqual(["a: yes", "b: yes", "c: yes"]);
    expect(first.serf.counters).toMatchObject({
      queryAcks: 3,
      queryResponses: 3,
      duplicateQueryAcks: 6,
      duplicateQueryResponses: 6,
    });
  });

  test("receives more responses under packet loss when relaying is enabled", () => {
    const seeds = Array.from({ length: 12 }, (_, index) => index + 1);
    const names = Array.from({ length: 8 }, (_, index) => `n${index}`);
    const countResponses = (relayFactor: number): number => {
      let count = 0;
      for (const seed of seeds) {
        const { cluster, nodes, first } = startCluster(names, { seed, loss: 0.3 });
        const results = startRecordedQuery(cluster, first, { relayFactor });
        cluster.run(seconds(2));
        respondToQueries(cluster, nodes);
        cluster.run(seconds(1));
        count += results.responses.length;
      }
      return count;
    };
    const [direct, relayed] = [countResponses(0), countResponses(3)];
    expect(direct).toBeGreaterThan(0);
    expect(relayed).toBeGreaterThan(direct * 1.2);
  });

  test("assigns increasing Lamport times to successive queries", () => {
    const { cluster, nodes, first } = startCluster();
    for (const name of ["one", "two", "three"]) {
      startRecordedQuery(cluster, first, { name });
      cluster.run(seconds(1));
    }
    for (const node of nodes) {
      const received = node.events.flatMap((event) =>
        event.kind === "query" ? [`${event.ltime} ${event.name} from ${event.from}`] : [],
      );
      expect(received).toEqual(["1 one from a", "2 two from a", "3 three from a"]);
      expect(node.serf.stats().queryTime).toBe(4);
    }
  });

  test("delivers the query payload, and treats an undefined payload as empty", () => {
    const { cluster, nodes, first } = startCluster();
    startRecordedQuery(cluster, first, { payload: Uint8Array.of(0, 255, 10) });
    startRecordedQuery(cluster, first);
    cluster.run(seconds(1));
    const payloads = nodes[2]?.events.flatMap((event) =>
      event.kind === "query" ? [[...event.payload]] : [],
    );
    expect(payloads).toEqual([[0, 255, 10], []]);
  });
});

describe("reserved query names", () => {
  test.for([
    { name: "_serf_ping", payload: Uint8Array.of(1) },
    { name: "_serf_conflict", payload: undefined },
    { name: "_serf_list-keys", payload: undefined },
    { name: "_serf_", payload: undefined },
  ])("rejects the user query $name with payload $payload", ({ name, payload }) => {
    const { serf, cluster } = new SerfHarness();
    const results = (): unknown =>
      serf.query(cluster.now, makeQueryParams({ name, payload }), new QueryRecorder());
    expect(results).toThrow(new OperatorError("Queries cannot contain the '_serf_' prefix"));
    expect(serf.stats()).toMatchObject({ queryTime: 1, queryQueue: 0 });
  });

  test.for([undefined, new Uint8Array(0)])("allows _serf_ping with payload %o", (payload) => {
    const { cluster, nodes, first } = startCluster();
    const results = startRecordedQuery(cluster, first, { name: "_serf_ping", payload });
    cluster.run(seconds(1));
    expect(results.acks.toSorted()).toEqual(threeNames);
    for (const node of nodes) expect(node.events.some(({ kind }) => kind === "query")).toBe(false);
  });
});

/** Starts a query on a single node and returns a valid response to it. */
function startQuery(overrides: Partial<QueryParams> = {}): {
  lone: SerfHarness;
  asked: ReturnType<typeof startRecordedQuery>;
  reply: QueryResponse;
} {
  const local = new SerfHarness();
  for (const host of [2, 3, 4]) local.receiveAlive(`peer${host}`, host);
  local.takeSent();
  const results = startRecordedQuery(local.cluster, local.node, { requestAck: true, ...overrides });
  // The local node's own ack carries the query's ID and Lamport time.
  const sentToSelf = local.takeSerfSent().map(({ message }) => message);
  const reply = sentToSelf.find((message) => message.kind === "query-response");
  if (reply === undefined) throw new Error("expected the node to ack its own query");
  return { lone: local, asked: results, reply: { ...reply, from: "peer2", flags: 0 } };
}

describe("query responses", () => {
  test("accepts one ack and one response per sender", () => {
    const { lone: local, asked: results, reply } = startQuery();
    for (const from of ["x", "y", "x"]) {
      local.receiveSerf({ ...reply, from });
      local.receiveSerf({ ...reply, from, flags: 1 });
    }
    expect(results).toMatchObject({ acks: ["x", "y"], responses: ["x: ", "y: "] });
    expect(local.serf.counters).toMatchObject({
      queryAcks: 2,
      queryResponses: 2,
      duplicateQueryAcks: 1,
      duplicateQueryResponses: 1,
    });
  });

  test.for<{ what: string; change: (reply: QueryResponse) => Partial<QueryResponse> }>([
    { what: "with a different Lamport time", change: ({ ltime }) => ({ ltime: ltime + 1 }) },
    { what: "with a different ID", change: ({ id }) => ({ id: id ^ 1 }) },
    { what: "to an unknown query", change: () => ({ ltime: 77, id: 88 }) },
  ])("drops a query response $what", ({ change }) => {
    const { lone: local, asked: results, reply } = startQuery();
    local.receiveSerf({ ...reply, ...change(reply) });
    local.receiveSerf({ ...reply, ...change(reply), flags: 1 });
    expect(results).toMatchObject({ acks: [], responses: [] });
  });

  test("drops an ack that was not requested", () => {
    const local = new SerfHarness();
    const results = startRecordedQuery(local.cluster, local.node, { requestAck: false });
    const [event] = local.node.events;
    if (event?.kind !== "query") throw new Error("expected the query to be delivered locally");
    local.takeSent();
    local.serf.respond(local.cluster.now, event.id, new Uint8Array(0));
    local.cluster.flush(local.node);
    const [sent] = local.takeSerfSent();
    if (sent?.message.kind !== "query-response") throw new Error("expected a query response");
    local.receiveSerf({ ...sent.message, from: "x", flags: 1 });
    local.receiveSerf({ ...sent.message, from: "x" });
    expect(results).toMatchObject({ acks: [], responses: ["x: "] });
  });

  test("copies the response payload out of the packet", () => {
    const { lone: local, reply } = startQuery();
    const kept: Uint8Array[] = [];
    const listener = Object.assign(new QueryRecorder(), {
      handleResponse: (_now: number, _from: string, payload: Uint8Array) => kept.push(payload),
    });
    local.serf.query(local.cluster.now, makeQueryParams(), listener);
    local.cluster.flush(local.node);
    const sentToSelf = local
      .takeSerfSent()
      .find(({ message }) => message.kind === "query-response");
    if (sentToSelf?.message.kind !== "query-response")
      throw new Error("expected the node to ack its own query");
    const payload = Uint8Array.of(1, 2, 3);
    local.receiveSerf({ ...sentToSelf.message, from: reply.from, flags: 0, payload });
    expect(kept.map((item) => item.buffer.byteLength)).toEqual([3]);
  });

  test("drops responses beyond the member count plus 128 and logs a warning", () => {
    const { lone: local, asked: results, reply } = startQuery();
    for (let index = 0; index < 200; index += 1)
      local.receiveSerf({ ...reply, from: `forged${index}` });
    expect(results.responses).toHaveLength(4 + 128);
    expect(local.serf.counters.overflows).toBe(68);
    expect(new Set(local.node.log.messagesAt("warn"))).toEqual(
      new Set(["dropping query response because there are more responses than members"]),
    );
  });

  test("allows a listener to end the query and start another from its callback", () => {
    const { lone: local } = startQuery();
    const second = new QueryRecorder();
    const first = new QueryRecorder();
    const query = local.serf.query(
      local.cluster.now,
      makeQueryParams(),
      Object.assign(first, {
        handleAck: (now: number) => {
          query.end(now);
          local.serf.query(now, makeQueryParams({ timeout: 400 }), second);
        },
      }),
    );
    local.cluster.flush(local.node);
    local.run(seconds(1));
    expect(first.done).toHaveLength(1);
    expect(second).toMatchObject({ acks: ["self"] });
    expect(second.done).toHaveLength(1);
  });

  test("for arbitrary replies, delivers at most one ack and one response per sender and ends the query once", async () => {
    const reply = fc.record({
      right: fc.constantFrom("none", "ltime", "id", "both", "both"),
      from: fc.constantFrom("self", "peer2", "peer3", "", "long".repeat(60)),
      flags: fc.constantFrom(0, 1, 2, 3, 0xffff_ffff),
      payload: fc.option(fc.uint8Array({ maxLength: 40 }), { nil: undefined }),
      wait: fc.constantFrom(0, 0, 0, 1, 250),
      end: fc.nat(40),
    });
    await fc.assert(
      fc.property(fc.array(reply, { maxLength: 60 }), (replies) => {
        const { lone: local, asked: results, reply: valid } = startQuery({ timeout: 800 });
        let countAtEnd = 0;
        for (const { right, wait, end, ...overrides } of replies) {
          const ltime = right === "ltime" || right === "both" ? valid.ltime : 99;
          const id = right === "id" || right === "both" ? valid.id : 99;
          local.receiveSerf({ kind: "query-response", ltime, id, ...overrides });
          if (end === 0) results.query.end(local.cluster.now);
          if (results.done.length > 0)
            countAtEnd ||= results.acks.length + results.responses.length;
          local.run(wait);
        }
        local.run(seconds(1));
        const senders = results.responses.map((text) => text.split(":")[0]);
        expect(new Set(senders).size).toBe(senders.length);
        expect(new Set(results.acks).size).toBe(results.acks.length);
        expect(results.done).toHaveLength(1);
        if (countAtEnd > 0) expect(results.acks.length + results.responses.length).toBe(countAtEnd);
      }),
      { numRuns: 60 },
    );
  });
});
