import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { respondToQueries, startRecordedQuery } from "../../support/cluster/query-recorder.ts";
import {
  type ClusterNode,
  type NodeOptions,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";

const highLimits = {
  userEventSizeLimit: 9_216,
  querySizeLimit: 9_216,
  queryResponseSizeLimit: 9_216,
};
const keyring = new Keyring([new Uint8Array(32)]);

function startCluster(options: NodeOptions) {
  const cluster = new SerfCluster();
  const nodes = cluster.addJoined(["a", "b", "c", "d", "e"], { ...highLimits, ...options });
  return { cluster, nodes, first: nodes[0] as ClusterNode, second: nodes[1] as ClusterNode };
}

/** Calls `send` with decreasing sizes until it stops throwing, and returns the accepted size. */
function sendLargest(send: (bytes: number) => unknown): number {
  for (let bytes = 1_500; ; bytes -= 1) {
    try {
      send(bytes);
      return bytes;
    } catch (error) {
      expect(String(error)).toMatch(/exceeds limit of \d+ bytes/);
    }
  }
}

const largestPacket = (nodes: readonly ClusterNode[]): number =>
  Math.max(...nodes.flatMap(({ sent }) => sent.map(({ payload }) => payload.length)));

test.for([
  { maxPacketBytes: 512, keyring: undefined },
  { maxPacketBytes: 512, keyring },
  { maxPacketBytes: 1_232, keyring },
])(
  "delivers the largest accepted messages in packets of at most $maxPacketBytes bytes (%#)",
  (options) => {
    const { cluster, first, nodes, second } = startCluster(options);
    const tagBytes = sendLargest((bytes) =>
      second.serf.setTags(cluster.now, new Map([["big", "x".repeat(bytes)]]), () => {}),
    );
    sendLargest((bytes) =>
      first.serf.userEvent(cluster.now, "large", new Uint8Array(bytes), false),
    );
    // Events of many sizes fill the gossip packets, pings and acks up to the last byte.
    for (let bytes = 0; bytes < 200; bytes += 1) {
      first.serf.userEvent(cluster.now, "small", new Uint8Array(bytes), false);
    }
    cluster.run(seconds(25));
    for (const { events, serf } of nodes) {
      expect(events.filter(({ kind }) => kind === "user")).toHaveLength(201);
      expect(serf.member("b")?.tags.get("big")).toHaveLength(tagBytes);
    }
    sendLargest((bytes) => startRecordedQuery(cluster, first, { payload: new Uint8Array(bytes) }));
    cluster.run(seconds(1));
    for (const { events } of nodes) expect(events.splice(0).at(-1)?.kind).toBe("query");

    const query = startRecordedQuery(cluster, first, { relayFactor: 2 });
    cluster.run(seconds(1));
    const [{ id }] = second.events as unknown as [{ id: number }];
    sendLargest((bytes) => second.serf.respond(cluster.now, id, new Uint8Array(bytes)));
    cluster.run(seconds(1));
    expect(query.responses).toHaveLength(1);
    expect(largestPacket(nodes)).toBe(options.maxPacketBytes);
  },
);

test("reports max_packet_size and the number of excess bytes when it rejects a message", () => {
  const { cluster, first, second } = startCluster({ maxPacketBytes: 600 });
  const payload = new Uint8Array(700);
  const reason = /exceeds limit of \d+ bytes .*max_packet_size is 600.*shorten it by \d+ bytes/;
  expect(() => first.serf.userEvent(cluster.now, "e", payload, false)).toThrow(reason);
  expect(() => startRecordedQuery(cluster, first, { payload })).toThrow(reason);
  const tags = new Map([["big", "x".repeat(500)]]);
  expect(() => new SerfCluster().add("f", { maxPacketBytes: 512, tags })).toThrow(
    /node name and tags/,
  );
  startRecordedQuery(cluster, first);
  cluster.run(seconds(1));
  expect(() => respondToQueries(cluster, [second], "x".repeat(700))).toThrow(reason);
});

test("does not forward broadcasts or relayed responses of members with a higher limit", () => {
  const { cluster, first, second } = startCluster({});
  const limited = cluster.add("limited", { maxPacketBytes: 512 });
  cluster.join(limited, first);
  cluster.run(seconds(5));
  first.serf.userEvent(cluster.now, "large", new Uint8Array(900), false);
  const query = startRecordedQuery(cluster, first, { relayFactor: 5 });
  cluster.run(seconds(1));
  respondToQueries(cluster, [second], "x".repeat(900));
  cluster.run(seconds(5));
  expect(query.responses).toHaveLength(1);
  expect(largestPacket([limited])).toBeLessThanOrEqual(512);
  expect(limited.swimLog.messagesAt("warn")).toEqual([
    "dropping packet that exceeds max_packet_size",
  ]);
});

test("sends a response that is larger than a gossip packet if no limit is set", () => {
  const { cluster, first, second } = startCluster({});
  const query = startRecordedQuery(cluster, first);
  cluster.run(seconds(1));
  respondToQueries(cluster, [second], "x".repeat(4_000));
  cluster.run(seconds(1));
  expect(query.responses).toHaveLength(1);
});

test.for([511, 65_508])("rejects a limit of %i bytes", (maxPacketBytes) => {
  expect(() => new SerfCluster().add("a", { maxPacketBytes })).toThrow(/expected 512 to 65507/);
});
