import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { TimerQueue } from "../../../../src/base/time/timers.ts";
import type { Bytes } from "../../../../src/base/units.ts";
import type { SerfConfig } from "../../../../src/serf/config.ts";
import { LamportClock } from "../../../../src/serf/lamport-clock.ts";
import { QueryManager } from "../../../../src/serf/queries/query-manager.ts";
import { timingProfiles } from "../../../../src/swim/config.ts";
import type { SwimMember } from "../../../../src/swim/members/member.ts";
import type { MemberTable } from "../../../../src/swim/members/member-table.ts";
import { decodeSerfMessage } from "../../../../src/wire/serf-codec.ts";
import type { QueryMessage } from "../../../../src/wire/serf-messages.ts";
import { makeQueryParams, QueryRecorder } from "../../../support/cluster/query-recorder.ts";
import { createTestSerfContext } from "../../../support/cluster/serf-context.ts";
import { SerfHarness } from "../../../support/cluster/serf-harness.ts";
import { hex, loadVectors, unhex } from "../../wire/vectors.ts";

interface Setup {
  readonly config?: Partial<SerfConfig>;
  /** The query ID that the random source yields. */
  readonly id?: number;
  /** The initial time of the query clock. */
  readonly ltime?: number;
  readonly members?: number;
}

const loopback = { ip: Uint8Array.of(127, 0, 0, 1), port: 7_946 };

/** A `QueryManager` in isolation that records the queries it handles locally and broadcasts. */
class QuerySender {
  readonly timers = new TimerQueue();
  readonly handled: QueryMessage[] = [];
  readonly broadcast: Bytes[] = [];
  readonly queries: QueryManager;

  constructor({ config = {}, id = 7, ltime = 1, members = 1 }: Setup = {}) {
    const clock = new LamportClock();
    clock.witness(ltime - 1);
    const parts = createTestSerfContext({
      config: { name: "alpha", ...config },
      timers: this.timers,
      random: { next: () => id / 2 ** 31 },
      clocks: { query: clock },
      swim: {
        members: { activeCount: members } as MemberTable,
        local: { address: loopback } as SwimMember,
      },
      inbox: {
        handle: (_now, message) => {
          clock.witness(message.ltime);
          return this.handled.push(message) > 0;
        },
      },
      broadcasts: { add: (_kind, encoded) => void this.broadcast.push(encoded) },
    });
    this.queries = new QueryManager(parts);
  }

  start(overrides: Parameters<typeof makeQueryParams>[0] = {}): QueryRecorder {
    const results = new QueryRecorder();
    this.queries.start(0, makeQueryParams(overrides), results);
    return results;
  }
}

const vectors = loadVectors<{ serf: { name: string; hex: string }[] }>("messages.json").serf;
const vector = (name: string): string =>
  vectors.find((candidate) => candidate.name === name)?.hex ?? "";

describe("query encoding", () => {
  test("encodes an unfiltered query like Serf", () => {
    const sender = new QuerySender({ id: 1_298_498_081 });
    sender.start({ name: "uptime", requestAck: false, timeout: 15_000 });
    expect(sender.broadcast.map(hex)).toEqual([vector("query")]);
  });

  test("encodes a query with filters, acks and relays like Serf", () => {
    const sender = new QuerySender({ ltime: 200 });
    sender.start({
      filterNodes: ["alpha", "beta"],
      filterTags: new Map([["role", "^web$"]]),
      relayFactor: 2,
      payload: unhex("70"),
    });
    expect(sender.broadcast.map(hex)).toEqual([vector("query_filters_ack")]);
  });

  test("delivers locally the same query that it broadcasts", () => {
    const sender = new QuerySender();
    sender.start({ payload: unhex("70") });
    expect(sender.handled).toEqual(sender.broadcast.map((payload) => decodeSerfMessage(payload)));
  });
});

test.for([2, 3])("rejects queries under Serf protocol %i", (delegateVersion) => {
  const sender = new QuerySender({ config: { delegateVersion } });
  expect(() => sender.start()).toThrow(new OperatorError("Feature not supported"));
  expect(sender.broadcast).toEqual([]);
});

describe("query size limit", () => {
  test.for([1_024, 300])("enforces a limit of exactly %i bytes", (querySizeLimit) => {
    const config = { querySizeLimit };
    const plain = new QuerySender();
    // Any payload above 31 bytes has a three-byte header.
    plain.start({ payload: new Uint8Array(100) });
    const overhead = (plain.broadcast[0] as Bytes).length - 100;
    const maxPayloadBytes = querySizeLimit - overhead;
    const fits = new QuerySender({ config });
    fits.start({ payload: new Uint8Array(maxPayloadBytes) });
    expect(fits.broadcast[0]).toHaveLength(querySizeLimit);
    const longer = new QuerySender({ config });
    expect(() => longer.start({ payload: new Uint8Array(maxPayloadBytes + 1) })).toThrow(
      new OperatorError(`query exceeds limit of ${querySizeLimit} bytes`),
    );
    expect([longer.handled, longer.broadcast, longer.queries.running]).toEqual([[], [], 0]);
    expect(longer.timers.deadline()).toBeUndefined();
  });

  test("counts filters towards the size limit", () => {
    const filterNodes = Array.from({ length: 60 }, (_, index) => `a-rather-long-name-${index}`);
    expect(() => new QuerySender().start({ filterNodes })).toThrow(
      "query exceeds limit of 1024 bytes",
    );
  });
});

describe("query timeout", () => {
  const { queryTimeout } = loadVectors<{
    queryTimeout: { gossip_ms: number; n: number; timeout_ms: number }[];
  }>("formulas.json");

  test.for(queryTimeout)(
    "with $n members, defaults to $timeout_ms ms",
    ({ n, gossip_ms, timeout_ms }) => {
      const timing = { ...timingProfiles.lan, gossipInterval: gossip_ms };
      const sender = new QuerySender({ members: n, config: { timing } });
      for (const timeout of [undefined, 0, -1]) sender.start({ timeout });
      expect(sender.handled.map(({ timeout }) => timeout)).toEqual([
        timeout_ms,
        timeout_ms,
        timeout_ms,
      ]);
      expect(sender.timers.deadline()).toBe(timeout_ms);
    },
  );

  test.for([
    { peers: 8, dead: 0, timeout: 3_200 },
    { peers: 9, dead: 0, timeout: 6_400 },
    { peers: 9, dead: 1, timeout: 3_200 },
  ])(
    "scales the default query timeout by active members only ($peers peers, $dead dead)",
    (row) => {
      const local = new SerfHarness();
      for (let peer = 0; peer < row.peers; peer += 1) local.receiveAlive(`peer${peer}`, peer + 1);
      for (let peer = 0; peer < row.dead; peer += 1) local.receiveDead(`peer${peer}`);
      const { deadline } = local.serf.query(
        local.cluster.now,
        makeQueryParams(),
        new QueryRecorder(),
      );
      expect(deadline - local.cluster.now).toBe(row.timeout);
    },
  );

  test("accepts fractional and very large explicit timeouts", () => {
    const sender = new QuerySender();
    sender.start({ timeout: 0.5 });
    sender.start({ timeout: 9.2e12 });
    expect(sender.broadcast.map((payload) => decodeSerfMessage(payload))).toMatchObject([
      { timeout: 0.5 },
      { timeout: 9.2e12 },
    ]);
  });
});

describe("concurrent queries", () => {
  test("assigns unique IDs even if the random source repeats", () => {
    const sender = new QuerySender({ id: 2 ** 31 - 1 });
    for (let count = 0; count < 3; count += 1) sender.start();
    expect(sender.handled.map(({ id }) => id)).toEqual([2 ** 31 - 1, 0, 1]);
  });

  test("keeps queries separate when the Lamport clock is saturated", () => {
    const sender = new QuerySender({ ltime: Number.MAX_SAFE_INTEGER });
    const both = [sender.start(), sender.start()];
    for (const { ltime, id } of sender.handled) {
      const from = `answer to ${id}`;
      sender.queries.handleReply(1, {
        kind: "query-response",
        ltime,
        id,
        from,
        flags: 1,
        payload: undefined,
      });
    }
    expect(both.map(({ acks }) => acks)).toEqual([["answer to 7"], ["answer to 8"]]);
  });

  test("allows at most 4096 running queries and cleans them up at the deadline", () => {
    const sender = new QuerySender();
    for (let count = 0; count < 4_096; count += 1) sender.start({ timeout: 500 });
    expect(() => sender.start()).toThrow(
      new OperatorError("too many queries in progress (limit 4096); try again later"),
    );
    sender.timers.runDue(500);
    expect(sender.queries.running).toBe(0);
    expect(sender.timers.deadline()).toBeUndefined();
    expect(() => sender.start()).not.toThrow();
  });

  test("drops a response after the deadline even if the timer has not fired", () => {
    const sender = new QuerySender();
    const results = sender.start({ timeout: 500 });
    const { ltime, id } = sender.handled[0] as QueryMessage;
    const reply = { kind: "query-response" as const, ltime, id, flags: 1, payload: undefined };
    sender.queries.handleReply(500, { ...reply, from: "in time" });
    sender.queries.handleReply(501, { ...reply, from: "late" });
    expect(results.acks).toEqual(["in time"]);
  });
});

test("runs at most 4,096 queries at once", () => {
  const sender = new QuerySender({ config: { delegateVersion: 4 } });
  const start = () => sender.queries.start(0, makeQueryParams(), new QueryRecorder());
  const first = start();
  for (let count = 1; count < 4_096; count += 1) start();
  expect(start).toThrow("too many queries in progress");
  first.end(0);
  expect(start).not.toThrow();
});
