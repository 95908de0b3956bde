import { describe, expect, test } from "vitest";
import { OperatorError } from "../../src/base/errors.js";
import { TimerQueue } from "../../src/base/timers.js";
import type { Bytes } from "../../src/base/units.js";
import type { SerfConfig } from "../../src/serf/config.js";
import { LamportClock } from "../../src/serf/lamport.js";
import { QueryManager } from "../../src/serf/queries.js";
import { profiles } from "../../src/swim/config.js";
import type { SwimMember } from "../../src/swim/member.js";
import type { Members } from "../../src/swim/members.js";
import { decodeSerfMessage } from "../../src/wire/serf-codec.js";
import type { QueryMessage } from "../../src/wire/serf-messages.js";
import { Asked, question } from "../support/asked.js";
import { LoneSerf } from "../support/lone-serf.js";
import { serfParts } from "../support/serf-parts.js";
import { hex, loadVectors, unhex } from "../wire/vectors.js";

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
class Asker {
  readonly timers = new TimerQueue();
  readonly heard: QueryMessage[] = [];
  readonly broadcast: Bytes[] = [];
  readonly queries: QueryManager;

  constructor({ config = {}, id = 7, ltime = 1, members = 1 }: Setup = {}) {
    const clock = new LamportClock();
    clock.witness(ltime - 1);
    const parts = serfParts({
      config: { name: "alpha", ...config },
      timers: this.timers,
      random: { next: () => id / 2 ** 31 },
      clocks: { query: clock },
      swim: {
        members: { activeCount: members } as Members,
        local: { address: loopback } as SwimMember,
      },
      inbox: {
        handle: (_now, message) => {
          clock.witness(message.ltime);
          return this.heard.push(message) > 0;
        },
      },
      broadcasts: { add: (_kind, encoded) => void this.broadcast.push(encoded) },
    });
    this.queries = new QueryManager(parts);
  }

  start(parts: Parameters<typeof question>[0] = {}): Asked {
    const asked = new Asked();
    this.queries.start(0, question(parts), asked);
    return asked;
  }
}

const vectors = loadVectors<{ serf: { name: string; hex: string }[] }>("messages.json").serf;
const vector = (name: string): string => vectors.find((one) => one.name === name)?.hex ?? "";

describe("query encoding", () => {
  test("encodes an unfiltered query like Serf", () => {
    const asker = new Asker({ id: 1_298_498_081 });
    asker.start({ name: "uptime", requestAck: false, timeout: 15_000 });
    expect(asker.broadcast.map(hex)).toEqual([vector("query")]);
  });

  test("encodes a query with filters, acks and relays like Serf", () => {
    const asker = new Asker({ ltime: 200 });
    asker.start({
      filterNodes: ["alpha", "beta"],
      filterTags: new Map([["role", "^web$"]]),
      relayFactor: 2,
      payload: unhex("70"),
    });
    expect(asker.broadcast.map(hex)).toEqual([vector("query_filters_ack")]);
  });

  test("handles the same query locally that it broadcasts", () => {
    const asker = new Asker();
    asker.start({ payload: unhex("70") });
    expect(asker.heard).toEqual(asker.broadcast.map((payload) => decodeSerfMessage(payload)));
  });
});

test.for([2, 3])("rejects queries under Serf protocol %i", (delegateVersion) => {
  const asker = new Asker({ config: { delegateVersion } });
  expect(() => asker.start()).toThrow(new OperatorError("Feature not supported"));
  expect(asker.broadcast).toEqual([]);
});

describe("query size limit", () => {
  test.for([1_024, 300])("enforces a limit of exactly %i bytes", (querySizeLimit) => {
    const config = { querySizeLimit };
    const plain = new Asker();
    // Any payload above 31 bytes has a three-byte header.
    plain.start({ payload: new Uint8Array(100) });
    const others = (plain.broadcast[0] as Bytes).length - 100;
    const most = querySizeLimit - others;
    const fits = new Asker({ config });
    fits.start({ payload: new Uint8Array(most) });
    expect(fits.broadcast[0]).toHaveLength(querySizeLimit);
    const longer = new Asker({ config });
    expect(() => longer.start({ payload: new Uint8Array(most + 1) })).toThrow(
      new OperatorError(`query exceeds limit of ${querySizeLimit} bytes`),
    );
    expect([longer.heard, longer.broadcast, longer.queries.running]).toEqual([[], [], 0]);
    expect(longer.timers.deadline()).toBeUndefined();
  });

  test("counts filters towards the size limit", () => {
    const filterNodes = Array.from({ length: 60 }, (_, index) => `a-rather-long-name-${index}`);
    expect(() => new Asker().start({ filterNodes })).toThrow("query exceeds limit of 1024 bytes");
  });
});

describe("query timeout", () => {
  const { queryTimeout } = loadVectors<{
    queryTimeout: { gossip_ms: number; n: number; timeout_ms: number }[];
  }>("formulas.json");

  test.for(queryTimeout)(
    "with $n members, defaults to $timeout_ms ms",
    ({ n, gossip_ms, timeout_ms }) => {
      const timing = { ...profiles.lan, gossipInterval: gossip_ms };
      const asker = new Asker({ members: n, config: { timing } });
      for (const timeout of [undefined, 0, -1]) asker.start({ timeout });
      expect(asker.heard.map(({ timeout }) => timeout)).toEqual([
        timeout_ms,
        timeout_ms,
        timeout_ms,
      ]);
      expect(asker.timers.deadline()).toBe(timeout_ms);
    },
  );

  test.for([
    { peers: 8, dead: 0, timeout: 3_200 },
    { peers: 9, dead: 0, timeout: 6_400 },
    { peers: 9, dead: 1, timeout: 3_200 },
  ])("scales with active members only ($peers peers, $dead dead)", (row) => {
    const lone = new LoneSerf();
    for (let peer = 0; peer < row.peers; peer += 1) lone.meet(`peer${peer}`, peer + 1);
    for (let peer = 0; peer < row.dead; peer += 1) lone.lose(`peer${peer}`);
    const { deadline } = lone.serf.query(lone.cluster.now, question(), new Asked());
    expect(deadline - lone.cluster.now).toBe(row.timeout);
  });

  test("accepts fractional and very large explicit timeouts", () => {
    const asker = new Asker();
    asker.start({ timeout: 0.5 });
    asker.start({ timeout: 9.2e12 });
    expect(asker.broadcast.map((payload) => decodeSerfMessage(payload))).toMatchObject([
      { timeout: 0.5 },
      { timeout: 9.2e12 },
    ]);
  });
});

describe("concurrent queries", () => {
  test("assigns unique IDs even if the random source repeats", () => {
    const asker = new Asker({ id: 2 ** 31 - 1 });
    for (let count = 0; count < 3; count += 1) asker.start();
    expect(asker.heard.map(({ id }) => id)).toEqual([2 ** 31 - 1, 0, 1]);
  });

  test("keeps queries separate when the Lamport clock is saturated", () => {
    const asker = new Asker({ ltime: Number.MAX_SAFE_INTEGER });
    const both = [asker.start(), asker.start()];
    for (const { ltime, id } of asker.heard) {
      const from = `answer to ${id}`;
      asker.queries.handleReply(1, {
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
    const asker = new Asker();
    for (let count = 0; count < 4_096; count += 1) asker.start({ timeout: 500 });
    expect(() => asker.start()).toThrow(new OperatorError("more than 4096 queries are running"));
    asker.timers.runDue(500);
    expect(asker.queries.running).toBe(0);
    expect(asker.timers.deadline()).toBeUndefined();
    expect(() => asker.start()).not.toThrow();
  });

  test("drops a response after the deadline even if the timer has not fired", () => {
    const asker = new Asker();
    const asked = asker.start({ timeout: 500 });
    const { ltime, id } = asker.heard[0] as QueryMessage;
    const reply = { kind: "query-response" as const, ltime, id, flags: 1, payload: undefined };
    asker.queries.handleReply(500, { ...reply, from: "in time" });
    asker.queries.handleReply(501, { ...reply, from: "late" });
    expect(asked.acks).toEqual(["in time"]);
  });
});
