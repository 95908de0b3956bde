import { describe, expect, test } from "vitest";
import type { StreamId } from "../../../src/swim/host.ts";
import type {
  IndirectPingMessage,
  PacketMessage,
  PingMessage,
} from "../../../src/wire/swim-messages.ts";
import {
  deliver,
  makeDeadMessage,
  makeSuspectMessage,
  startQuietNode,
} from "../../support/cluster/swim-fixtures.ts";
import {
  makeAliveMessage,
  noBytes,
  type SentPacket,
  SwimHarness,
  text,
} from "../../support/cluster/swim-host.ts";

const request: IndirectPingMessage = {
  kind: "indirect-ping",
  seq: 77,
  node: "m5",
  targetIp: Uint8Array.of(10, 0, 0, 5),
  targetPort: 7_950,
  nack: true,
  sourceIp: Uint8Array.of(10, 0, 0, 3),
  sourcePort: 7_948,
  sourceNode: "m3",
};

const ping: PingMessage = {
  kind: "ping",
  seq: 9,
  node: "me",
  sourceIp: Uint8Array.of(10, 0, 0, 3),
  sourcePort: 7_948,
  sourceNode: "m3",
};

const anonymous = { sourceIp: noBytes, sourcePort: 0, sourceNode: "" };

/**
 * Returns the destination and first message of each sent packet, ignoring piggybacked broadcasts.
 */
function takeSent(bench: SwimHarness): { to: string; message: PacketMessage | undefined }[] {
  return bench.takePackets().map(({ to, messages }: SentPacket) => ({ to, message: messages[0] }));
}

describe("relaying a ping-req", () => {
  test("pings the target with the relay's own seq and source address", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:9999", request);
    expect(takeSent(bench)).toEqual([
      {
        to: "10.0.0.5:7950",
        message: {
          kind: "ping",
          seq: 1,
          node: "m5",
          sourceIp: Uint8Array.of(10, 0, 0, 1),
          sourcePort: 7_946,
          sourceNode: "me",
        },
      },
    ]);
  });

  test("forwards the ack with the requester's seq and no payload", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:9999", request);
    bench.takePackets();
    bench.run(300);
    bench.receive("10.0.0.5:7950", { kind: "ack", seq: 1, payload: text("coordinate") });
    const ack = { kind: "ack", seq: 77, payload: undefined };
    expect(takeSent(bench)).toEqual([{ to: "10.0.0.3:7948", message: ack }]);
    bench.run(300);
    expect(takeSent(bench)).toEqual([]);
  });

  test("sends a nack after the probe timeout and ignores a later ack", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:9999", request);
    bench.takePackets();
    bench.run(499);
    expect(takeSent(bench)).toEqual([]);
    bench.run(1);
    expect(takeSent(bench)).toEqual([{ to: "10.0.0.3:7948", message: { kind: "nack", seq: 77 } }]);
    bench.receive("10.0.0.5:7950", { kind: "ack", seq: 1, payload: undefined });
    expect(takeSent(bench)).toEqual([]);
  });

  test("sends no nack if the requester did not ask for one", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:9999", { ...request, nack: false });
    bench.takePackets();
    bench.run(1_000);
    expect(takeSent(bench)).toEqual([]);
  });

  test("replies to the packet's origin if the ping-req has no source", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:9999", { ...request, ...anonymous });
    bench.run(500);
    expect(takeSent(bench).at(-1)).toMatchObject({
      to: "10.0.0.3:9999",
      message: { kind: "nack" },
    });
  });

  test("uses the bind port if the target port is 0", () => {
    const bench = SwimHarness.started({ bindPort: 7_999 });
    bench.receive("10.0.0.3:9999", { ...request, targetPort: 0 });
    expect(takeSent(bench)[0]?.to).toBe("10.0.0.5:7999");
  });

  test("relays at most 1024 concurrent pings and none to an invalid target address", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.3:9999", { ...request, targetIp: Uint8Array.of(10, 0, 0) });
    expect(bench.swim.counters).toMatchObject({ pingsRelayed: 0, relaysRefused: 1 });
    for (let count = 0; count < 1_030; count += 1) bench.receive("10.0.0.3:9999", request);
    expect(bench.swim.counters).toMatchObject({ pingsRelayed: 1_024, relaysRefused: 7 });
    bench.run(500);
    bench.receive("10.0.0.3:9999", request);
    expect(bench.swim.counters.pingsRelayed).toBe(1_025);
  });
});

test("drops a ping-req that would produce an oversized ping", () => {
  const bench = SwimHarness.started();
  bench.receive("10.0.0.3:9999", { ...request, node: "x".repeat(50_000) });
  expect(takeSent(bench)).toEqual([]);
});

describe("acking a ping", () => {
  test("sends the ack with the delegate's payload to the ping's source address", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.77:5555", ping);
    const [packet] = bench.takePackets();
    expect(packet).toMatchObject({ to: "10.0.0.3:7948", checksum: false });
    const ack = { kind: "ack", seq: 9, payload: text("coordinate") };
    expect(packet?.messages[0]).toEqual(ack);
  });

  test.for([anonymous, { ...anonymous, sourcePort: 7_948 }, { ...ping, sourcePort: 0 }])(
    "sends the ack to the packet's origin if the ping has no source address or port (%#)",
    (source) => {
      const bench = SwimHarness.started();
      bench.receive("10.0.0.77:5555", { ...ping, ...source, kind: "ping", seq: 9, node: "" });
      expect(bench.takePackets()[0]?.to).toBe("10.0.0.77:5555");
    },
  );

  test("ignores a ping for another node and logs a warning", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.77:5555", { ...ping, node: "you" });
    expect(bench.takePackets()).toEqual([]);
    expect(bench.host.lines).toContain(
      "warn Got ping for unexpected node 'you' from=10.0.0.77:5555",
    );
  });
});

describe("the sender of a ping", () => {
  test.for([
    {
      title: "a suspect at another IP",
      update: makeSuspectMessage("m3"),
      from: "10.0.0.9:1",
      count: 1,
    },
    {
      title: "a failed member at another IP",
      update: makeDeadMessage("m3"),
      from: "10.0.0.9:1",
      count: 1,
    },
    {
      title: "a suspect at its own IP",
      update: makeSuspectMessage("m3"),
      from: "10.0.0.3:1",
      count: 0,
    },
    { title: "a left member", update: makeDeadMessage("m3", "m3"), from: "10.0.0.9:1", count: 0 },
    { title: "an alive member", update: makeAliveMessage("m3"), from: "10.0.0.9:1", count: 0 },
  ])(
    "is reported $count times for an address mismatch if it is $title",
    ({ count, from, update }) => {
      const node = startQuietNode(2);
      deliver(node, update);
      node.receive("10.0.0.8:1", { ...ping, sourcePort: 0 });
      node.receive(from, ping, ping);
      expect(node.host.observations.filter(({ kind }) => kind === "strayed")).toEqual(
        new Array(count).fill({
          kind: "strayed",
          node: "m3",
          held: "10.0.0.3:7946",
          seen: "10.0.0.9:7946",
        }),
      );
    },
  );

  test.for(["", "me"])("causes no push/pull if its name is %j", (sourceNode) => {
    const node = startQuietNode(0);
    deliver(node, { ...ping, sourceNode });
    node.run(1_000);
    expect(node.takeDial()).toBeUndefined();
  });

  test("causes a push/pull if it is still unknown after a second, one at a time", () => {
    const node = startQuietNode(0);
    const pingFrom = (sourceNode: string) => {
      deliver(node, { ...ping, sourceNode }, makeAliveMessage("m3"));
      node.run(1_000);
      return node.takeDial();
    };
    expect(pingFrom("m3")).toBeUndefined();
    const dial = pingFrom("m4");
    expect(dial?.message).toMatchObject({ kind: "push-pull", join: false });
    expect(pingFrom("m5")).toBeUndefined();
    node.swim.streams.handleClose(node.now, dial?.stream as StreamId, "reset");
    expect(pingFrom("m5")).toBeDefined();
  });

  test.for([
    { changes: {}, isTold: true },
    { changes: { node: "me" }, isTold: false },
    { changes: { sourcePort: 1 }, isTold: false },
    { changes: { sourcePort: 1, sourceNode: "m3" }, isTold: false },
  ])(
    "is told its IP over TCP: $isTold, for an anonymous ping with $changes",
    ({ changes, isTold }) => {
      const { reply } = startQuietNode(0).request({ ...ping, ...anonymous, node: "", ...changes });
      expect(reply).toMatchObject({ payload: isTold ? Uint8Array.of(10, 9, 9, 9) : undefined });
    },
  );
});
