import { describe, expect, test } from "vitest";
import type {
  IndirectPingMessage,
  PacketMessage,
  PingMessage,
} from "../../src/wire/swim-messages.js";
import { noBytes, type SentPacket, SwimHarness, text } from "../support/swim-host.js";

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
