import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { minutes } from "../../../../src/base/units.ts";
import type { QueryEvent } from "../../../../src/serf/events.ts";
import {
  decodeSerfMessage,
  encodeQueryFilter,
  encodeSerfMessage,
} from "../../../../src/wire/serf-codec.ts";
import type { QueryFilter, QueryMessage } from "../../../../src/wire/serf-messages.ts";
import { peerAddress, SerfHarness } from "../../../support/cluster/serf-harness.ts";

const text = (value: string): Uint8Array => Uint8Array.from(Buffer.from(value));
const originator = peerAddress(50);

function query(overrides: Partial<QueryMessage> = {}, filters?: QueryFilter[]): QueryMessage {
  return {
    kind: "query",
    ltime: 4,
    id: 77,
    ...originator,
    sourceNode: "asker",
    filters: filters?.map(encodeQueryFilter),
    flags: 0,
    relayFactor: 0,
    timeout: 10_000,
    name: "load",
    payload: text("now"),
    ...overrides,
  };
}

function delivered({ node }: SerfHarness): QueryEvent[] {
  return node.events.filter((event): event is QueryEvent => event.kind === "query");
}

const nonMatchingFilters: QueryFilter[] = [{ kind: "nodes", nodes: ["other"] }];

test("delivers a query with its ID, payload, deadline and sender", () => {
  const local = new SerfHarness();
  local.run(100);
  local.receiveSerf(query());
  expect(delivered(local)).toMatchObject([
    { id: 1, ltime: 4, name: "load", payload: text("now"), deadline: 10_100, from: "asker" },
  ]);
  expect(local.serf.stats()).toMatchObject({ queryTime: 5, queryQueue: 1 });
});

test("deduplicates queries by Lamport time and ID", () => {
  const local = new SerfHarness();
  local.receiveSerf(query());
  local.receiveSerf(query());
  local.receiveSerf(query({ id: 78 }));
  expect(delivered(local).map(({ id }) => id)).toEqual([1, 2]);
  expect(local.serf.stats().queryQueue).toBe(2);
});

test("drops a query that is too old and logs a warning", () => {
  const local = new SerfHarness();
  local.receiveSerf(query({ ltime: 600 }));
  local.receiveSerf(query({ ltime: 88 }));
  expect(delivered(local)).toHaveLength(1);
  expect(local.node.log.messagesAt("warn")).toEqual([
    "received old query load from time 88 (current: 601)",
  ]);
});

test.for([
  { flags: 0, filters: undefined, spread: 1 },
  { flags: 0, filters: nonMatchingFilters, spread: 1 },
  { flags: 2, filters: undefined, spread: 0 },
])("with flags $flags and filters $filters, rebroadcasts a query $spread times", (row) => {
  const local = new SerfHarness();
  local.receiveSerf(query({ flags: row.flags }, row.filters));
  expect(local.serf.stats().queryQueue).toBe(row.spread);
});

test.for([
  { flags: 1, filters: undefined, acks: 1 },
  { flags: 1, filters: nonMatchingFilters, acks: 0 },
  { flags: 0, filters: undefined, acks: 0 },
])(
  "with flags $flags and filters $filters, acks a query $acks times",
  ({ flags, filters, acks }) => {
    const local = new SerfHarness();
    local.takeSent();
    local.receiveSerf(query({ flags }, filters));
    const sent = local.takeSerfSent();
    expect(sent).toHaveLength(acks);
    for (const { to, message } of sent) {
      expect(to).toEqual(originator);
      expect(message).toMatchObject({
        kind: "query-response",
        flags: 1,
        from: "self",
        id: 77,
        ltime: 4,
        payload: undefined,
      });
    }
  },
);

test("does not deliver a query whose filters do not match, and rejects a response to it", () => {
  const local = new SerfHarness();
  local.receiveSerf(query({}, nonMatchingFilters));
  expect(delivered(local)).toEqual([]);
  expect(() => local.serf.respond(0, 1, text("x"))).toThrow("No pending queries matching ID");
});

test("drops a query with an empty filter, which would crash Serf", () => {
  const local = new SerfHarness();
  const encoded = encodeSerfMessage(query({ filters: [Uint8Array.of(0x5a)] }));
  const at = Buffer.from(encoded).indexOf(Buffer.from("91a15a", "hex"));
  local.receiveSerfBytes(
    Uint8Array.from([...encoded.subarray(0, at), 0x91, 0xa0, ...encoded.subarray(at + 3)]),
  );
  expect(delivered(local)).toEqual([]);
  expect(local.serf.stats().queryQueue).toBe(0);
  expect(local.serf.counters.undecodable).toBe(1);
});

describe("responding to a query", () => {
  test("sends the response directly to the originator in its own packet", () => {
    const local = new SerfHarness();
    local.receiveSerf(query());
    local.takeSent();
    local.serf.respond(local.cluster.now, 1, text("0.42"));
    local.cluster.flush(local.node);
    const [sent, ...rest] = local.takeSerfSent();
    expect(rest).toEqual([]);
    expect(sent).toMatchObject({
      to: originator,
      message: { kind: "query-response", flags: 0, from: "self", id: 77, payload: text("0.42") },
    });
  });

  test("rejects a second response", () => {
    const local = new SerfHarness();
    local.receiveSerf(query());
    local.serf.respond(0, 1, text("x"));
    expect(() => local.serf.respond(0, 1, text("x"))).toThrow(
      new OperatorError("failed to respond to key query: response already sent"),
    );
  });

  test("rejects a response after the deadline", () => {
    const local = new SerfHarness();
    local.receiveSerf(query());
    local.receiveSerf(query({ id: 78 }));
    local.serf.respond(10_000, 1, text("x"));
    expect(() => local.serf.respond(10_001, 2, text("x"))).toThrow(
      new OperatorError("failed to respond to key query: response is past the deadline"),
    );
  });

  test("rejects a response larger than 1024 encoded bytes and allows a retry with a smaller one", () => {
    const local = new SerfHarness();
    local.receiveSerf(query());
    const overhead =
      encodeSerfMessage({
        kind: "query-response",
        ltime: 4,
        id: 77,
        from: "self",
        flags: 0,
        payload: new Uint8Array(900),
      }).length - 900;
    expect(() => local.serf.respond(0, 1, new Uint8Array(1_024 - overhead + 1))).toThrow(
      new OperatorError("failed to respond to key query: response exceeds limit of 1024 bytes"),
    );
    local.serf.respond(0, 1, new Uint8Array(1_024 - overhead));
  });

  test("evicts the oldest pending query when more than 1024 await a response", () => {
    const local = new SerfHarness();
    for (let id = 0; id < 1_025; id += 1) local.receiveSerf(query({ id, timeout: minutes(60) }));
    expect(() => local.serf.respond(0, 1, text("x"))).toThrow("No pending queries matching ID");
    local.serf.respond(0, 2, text("x"));
  });

  test("responds correctly after the query's packet buffer has been reused", () => {
    const local = new SerfHarness();
    const datagram = Uint8Array.from([8, ...encodeSerfMessage(query())]);
    local.receiveBytes(datagram);
    datagram.fill(0);
    local.takeSent();
    local.serf.respond(0, 1, text("x"));
    local.cluster.flush(local.node);
    expect(local.takeSerfSent()).toMatchObject([{ to: originator }]);
    expect(delivered(local)).toMatchObject([{ name: "load", payload: text("now") }]);
  });
});

describe("relayed responses", () => {
  function startWithPeers(peers: number): SerfHarness {
    const local = new SerfHarness();
    for (let host = 1; host <= peers; host += 1) local.receiveAlive(`p${host}`, host);
    local.takeSent();
    return local;
  }

  test.for([
    { peers: 3, factor: 0, relays: 0 },
    { peers: 3, factor: 2, relays: 2 },
    { peers: 3, factor: 3, relays: 3 },
    { peers: 3, factor: 4, relays: 0 },
  ])(
    "with $peers peers and relay factor $factor, uses $relays relays",
    ({ peers, factor, relays }) => {
      const local = startWithPeers(peers);
      local.receiveSerf(query({ flags: 1, relayFactor: factor }));
      const [direct, ...relayed] = local.takeSerfSent();
      expect(direct?.to).toEqual(originator);
      expect(relayed).toHaveLength(relays);
      expect(new Set(relayed.map(({ to }) => to.ip[3])).size).toBe(relays);
      for (const { message } of relayed) {
        expect(message).toMatchObject({
          kind: "relay",
          destIp: originator.ip,
          destPort: originator.port,
          destZone: "",
          destNode: "asker",
          message: direct?.payload,
        });
      }
    },
  );

  test("relays only through alive members", () => {
    const local = startWithPeers(3);
    local.receiveDead("p1");
    local.receiveSerf({ kind: "leave", ltime: 3, node: "p2", prune: false });
    local.takeSent();
    local.receiveSerf(query({ flags: 1, relayFactor: 3 }));
    const [, ...relayed] = local.takeSerfSent();
    expect(relayed.map(({ to }) => to)).toEqual([peerAddress(3)]);
  });

  test("sends only the direct response if the relay message exceeds 1024 bytes", () => {
    const local = startWithPeers(3);
    local.receiveSerf(query({ relayFactor: 2 }));
    local.takeSent();
    local.serf.respond(local.cluster.now, 1, new Uint8Array(950));
    local.cluster.flush(local.node);
    expect(local.takeSerfSent()).toHaveLength(1);
    expect(local.node.log.messagesAt("warn")).toEqual([
      "relayed response exceeds limit of 1024 bytes",
    ]);
  });

  test("forwards a relay message unchanged to its destination", () => {
    const local = new SerfHarness();
    local.takeSent();
    const message = Uint8Array.of(5, 0xde, 0xad);
    local.receiveSerf({
      kind: "relay",
      destIp: peerAddress(9).ip,
      destPort: 7_999,
      destZone: "",
      destNode: "asker",
      message,
    });
    const [sent] = local.takeSent();
    expect(sent).toMatchObject({
      to: { ip: peerAddress(9).ip, port: 7_999 },
      message: { kind: "user", payload: message },
    });
  });

  test.for([
    { ip: new Uint8Array(3), port: 7_946 },
    { ip: new Uint8Array(0), port: 7_946 },
    { ip: Uint8Array.of(1, 2, 3, 4), port: 0 },
  ])("does not forward a relay message to the invalid address $ip, port $port", ({ ip, port }) => {
    const local = startWithPeers(3);
    local.receiveSerf(query({ flags: 1, relayFactor: 2, ip, port }));
    const message = Uint8Array.of(5);
    local.receiveSerf({
      kind: "relay",
      destIp: ip,
      destPort: port,
      destZone: "",
      destNode: "x",
      message,
    });
    expect(local.takeSent()).toEqual([]);
  });
});

describe("internal queries", () => {
  test("acks _serf_ping without delivering it", () => {
    const local = new SerfHarness();
    local.takeSent();
    local.receiveSerf(query({ name: "_serf_ping", flags: 1, payload: undefined }));
    expect(local.takeSerfSent()).toHaveLength(1);
    expect(delivered(local)).toEqual([]);
    expect(local.serf.stats()).toMatchObject({ queryTime: 5, queryQueue: 1 });
  });

  test("responds to a conflict query with the member's recorded address", () => {
    const local = new SerfHarness();
    local.receiveAlive("disputed", 7, { tags: { role: "db" } });
    local.takeSent();
    local.receiveSerf(query({ name: "_serf_conflict", payload: text("disputed") }));
    const [sent] = local.takeSerfSent();
    expect(sent).toMatchObject({ to: originator, message: { kind: "query-response", flags: 0 } });
    const payload = sent?.message.kind === "query-response" ? sent.message.payload : undefined;
    expect(decodeSerfMessage(payload ?? text(""))).toMatchObject({
      kind: "conflict-response",
      member: { name: "disputed", ...peerAddress(7), status: 1, tags: new Map([["role", "db"]]) },
    });
  });

  test("responds to a conflict query about an unknown member with nil", () => {
    const local = new SerfHarness();
    local.takeSent();
    local.receiveSerf(query({ name: "_serf_conflict", payload: text("nobody") }));
    const [sent] = local.takeSerfSent();
    const payload = sent?.message.kind === "query-response" ? sent.message.payload : undefined;
    expect(Buffer.from(payload ?? []).toString("hex")).toBe("06c0");
  });

  test("does not respond to a conflict query about the local node", () => {
    const local = new SerfHarness();
    local.takeSent();
    local.receiveSerf(query({ name: "_serf_conflict", payload: text("self") }));
    expect(local.takeSerfSent()).toEqual([]);
  });

  test.for([
    { name: "install-key", replies: 2 },
    { name: "use-key", replies: 2 },
    { name: "remove-key", replies: 2 },
    { name: "list-keys", replies: 2 },
    { name: "of-tomorrow", replies: 1 },
  ])("acks and rebroadcasts _serf_$name without delivering it", ({ name, replies }) => {
    const local = new SerfHarness();
    local.takeSent();
    local.receiveSerf(query({ name: `_serf_${name}`, flags: 1 }));
    expect(local.takeSerfSent()).toHaveLength(replies);
    expect(local.serf.stats().queryQueue).toBe(1);
    expect(delivered(local)).toEqual([]);
  });
});

test("accepts a query received over TCP only if it is within the maximum packet size", () => {
  const local = new SerfHarness();
  const payload = new Uint8Array(65_000);
  local.receiveSerfOnStream(query({ payload }));
  local.receiveSerfOnStream(query({ id: 78, payload: new Uint8Array(65_536) }));
  expect(delivered(local).map((event) => event.payload)).toEqual([payload]);
  expect(local.serf.counters.undecodable).toBe(1);
});

test("keeps at most 1,024 queries open, and drops expired ones", () => {
  const local = new SerfHarness();
  const receive = (id: number): number => {
    local.receiveSerf(query({ id, timeout: 100, flags: 2 }));
    return local.serf.resourceCounts().queriesOpen;
  };
  for (let id = 0; id < 1_024; id += 1) receive(id);
  local.run(100);
  expect(receive(2_000)).toBe(1_024);
  local.run(1);
  expect(receive(2_001)).toBe(2);
});
