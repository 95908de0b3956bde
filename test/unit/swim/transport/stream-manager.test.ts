import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { describe, expect, test } from "vitest";
import type { StreamId, SwimOutput } from "../../../../src/swim/host.ts";
import { Keyring } from "../../../../src/wire/keyring.ts";
import { encodeStreamMessage, StreamReader } from "../../../../src/wire/stream.ts";
import type { PingMessage, StreamMessage } from "../../../../src/wire/swim-messages.ts";
import { startIdleNode, startQuietNode } from "../../../support/cluster/swim-fixtures.ts";
import { address, noBytes, SwimHarness, text } from "../../../support/cluster/swim-host.ts";

const from = address("10.9.9.9:40000");
const key = text("0123456789abcdef");
const anonymous = { sourceIp: noBytes, sourcePort: 0, sourceNode: "" };
const ping: PingMessage = { kind: "ping", seq: 5, node: "", ...anonymous };

function encodePlaintext(message: StreamMessage, compression = false): Uint8Array {
  const nonce = (): Uint8Array => noBytes;
  return encodeStreamMessage(message, {
    compression,
    keyring: undefined,
    nonce,
  });
}

function accept(bench: SwimHarness): StreamId {
  const stream = bench.swim.streams.accept(bench.now, from);
  expect(stream).toBeDefined();
  return stream as StreamId;
}

function kinds(outputs: readonly SwimOutput[]): string[] {
  return outputs.map(({ kind }) => kind);
}

describe("TCP ping", () => {
  test.for([
    ["", "you"],
    ["me", ""],
    ["me", "you"],
  ] as const)("acks a TCP ping addressed to '%s' with an empty payload", ([node, sourceNode]) => {
    const bench = SwimHarness.started();
    expect(bench.request({ ...ping, node, sourceNode, sourcePort: 7_946 })).toEqual({
      reply: { kind: "ack", seq: 5, payload: undefined },
      closed: true,
    });
  });

  test("includes the sender's IP in the ack for a TCP ping that has no source or target name", () => {
    const bench = SwimHarness.started();
    expect(bench.request({ ...ping, node: "" })).toEqual({
      reply: { kind: "ack", seq: 5, payload: from.ip },
      closed: true,
    });
  });

  test("closes the stream without a reply if the ping is for another node", () => {
    const bench = SwimHarness.started();
    const noReply = { reply: undefined, closed: true };
    expect(bench.request({ ...ping, node: "you" })).toEqual(noReply);
  });
});

test("delivers a user message but ignores an empty one and unsolicited acks and errors", () => {
  const bench = SwimHarness.started();
  bench.request({ kind: "user", payload: text("hello") });
  bench.request({ kind: "user", payload: noBytes });
  expect(bench.delegate.userMessages).toEqual(["hello"]);
  const noReply = { reply: undefined, closed: true };
  expect(bench.request({ kind: "ack", seq: 1, payload: undefined })).toEqual(noReply);
  expect(bench.request({ kind: "error", error: "?" })).toEqual(noReply);
});

test("reassembles a message that arrives one byte at a time", () => {
  const bench = SwimHarness.started();
  const stream = accept(bench);
  const bytes = encodePlaintext({ kind: "user", payload: text("hello") }, true);
  for (const byte of bytes) bench.swim.receiveStream(0, stream, Uint8Array.of(byte));
  expect(bench.delegate.userMessages).toEqual(["hello"]);
  expect(bench.takeOutputs()).toEqual([{ kind: "close", stream }]);
});

describe("stream error replies", () => {
  /** Sends `bytes` on a new stream and returns the node's reply, if any, decrypted with `keys`. */
  function readErrorReply(
    bench: SwimHarness,
    bytes: Uint8Array,
    keys?: Keyring,
  ): StreamMessage | undefined {
    const stream = accept(bench);
    bench.takeOutputs();
    bench.swim.receiveStream(0, stream, bytes);
    const outputs = bench.takeOutputs();
    expect(outputs.at(-1)).toEqual({ kind: "close", stream });
    const [write] = outputs.filter((output) => output.kind === "write");
    if (write === undefined) return undefined;
    return new StreamReader({ keyring: keys }).feed(write.bytes);
  }

  test("sends an encrypted error if plaintext arrives while encryption is enabled", () => {
    const keyring = new Keyring([key]);
    const bench = SwimHarness.started({ keyring });
    expect(readErrorReply(bench, encodePlaintext(ping), keyring)).toEqual({
      kind: "error",
      error: "Encryption is configured but remote state is not encrypted",
    });
    expect(bench.swim.counters.decodeErrors.encryption).toBe(1);
  });

  test("sends a plaintext error if ciphertext arrives while encryption is disabled", () => {
    const nonce = (): Uint8Array => new Uint8Array(12);
    const keyring = new Keyring([key]);
    const sealing = { compression: false, keyring, nonce };
    expect(readErrorReply(SwimHarness.started(), encodeStreamMessage(ping, sealing))).toEqual({
      kind: "error",
      error: "Remote state is encrypted and encryption is not configured",
    });
  });

  test("sends an error if decompression fails", () => {
    const corrupt = Uint8Array.of(
      9,
      0x82,
      0xa4,
      65,
      108,
      103,
      111,
      0,
      0xa3,
      66,
      117,
      102,
      0xa1,
      255,
    );
    expect(readErrorReply(SwimHarness.started(), corrupt)).toMatchObject({ kind: "error" });
  });

  test("sends no error for an invalid message type or label", () => {
    const bench = SwimHarness.started();
    expect(readErrorReply(bench, Uint8Array.of(4, 0x80))).toBeUndefined();
    expect(readErrorReply(bench, Uint8Array.of(244, 1, 65, 0))).toBeUndefined();
    expect(bench.swim.counters.decodeErrors).toMatchObject({ type: 1, label: 1 });
  });
});

describe("inbound streams", () => {
  test("logs an inbound connection in Serf's format", () => {
    const bench = SwimHarness.started();
    accept(bench);
    expect(bench.host.lines).toContain("debug Stream connection from=10.9.9.9:40000");
  });

  test("closes an idle or incomplete stream after the TCP timeout", () => {
    const bench = SwimHarness.started();
    const silent = accept(bench);
    const slow = accept(bench);
    bench.swim.receiveStream(0, slow, Uint8Array.of(6));
    bench.run(9_999);
    expect(kinds(bench.takeOutputs())).not.toContain("close");
    bench.run(1);
    const closed = [silent, slow].map((stream) => ({ kind: "close", stream }));
    expect(bench.takeOutputs()).toEqual(closed);
    bench.swim.receiveStream(bench.now, slow, encodePlaintext(ping));
    expect(bench.takeOutputs()).toEqual([]);
  });

  test("closes a stream on early EOF and ignores the close of a reset or unknown stream", () => {
    const bench = SwimHarness.started();
    const stream = accept(bench);
    bench.swim.receiveStream(0, stream, Uint8Array.of(6));
    bench.swim.streams.handleClose(0, stream, undefined);
    expect(bench.takeOutputs()).toEqual([{ kind: "close", stream }]);
    bench.swim.streams.handleClose(0, accept(bench), "connection reset by peer");
    bench.swim.streams.handleClose(0, 999, undefined);
    expect(bench.takeOutputs()).toEqual([]);
  });
});

describe("inbound stream limits", () => {
  test("accepts at most 2048 concurrent streams", () => {
    const bench = SwimHarness.started();
    const streams = Array.from({ length: 2_048 }, () => accept(bench));
    expect(bench.swim.streams.accept(0, from)).toBeUndefined();
    expect(bench.swim.counters.streamsRefused).toBe(1);
    bench.swim.streams.handleClose(0, streams[7] as StreamId, undefined);
    expect(bench.swim.streams.accept(0, from)).toBeDefined();
    bench.run(10_000);
    expect(bench.swim.streams.accept(bench.now, from)).toBeDefined();
  });

  test("evicts the least recently active stream when more than 127 streams hold partial messages", () => {
    const bench = SwimHarness.started();
    const streams = Array.from({ length: 127 }, () => accept(bench));
    for (const stream of streams) bench.swim.receiveStream(0, stream, Uint8Array.of(6));
    bench.swim.receiveStream(0, streams[0] as StreamId, Uint8Array.of(0x83));
    bench.swim.receiveStream(0, accept(bench), Uint8Array.of(6));
    expect(bench.takeOutputs()).toEqual([{ kind: "close", stream: streams[1] }]);
    expect(bench.request(ping).reply).toMatchObject({ kind: "ack" });
    bench.swim.streams.handleClose(0, streams[0] as StreamId, undefined);
    bench.takeOutputs();
    bench.swim.receiveStream(0, accept(bench), Uint8Array.of(6));
    expect(bench.takeOutputs()).toEqual([]);
  });

  test("closes streams when partial messages exceed 64 MiB in total", () => {
    const bench = SwimHarness.started({ keyring: new Keyring([key]) });
    const header = Uint8Array.of(10, 0x01, 0x40, 0, 0);
    const chunk = new Uint8Array(16 * 1_048_576);
    const wasClosed: boolean[] = [];
    for (let count = 0; count < 5; count += 1) {
      const stream = accept(bench);
      bench.swim.receiveStream(0, stream, header);
      bench.swim.receiveStream(0, stream, chunk);
      wasClosed.push(kinds(bench.takeOutputs()).includes("close"));
    }
    expect(wasClosed).toEqual([false, false, false, true, true]);
    expect(bench.request(ping).reply).toMatchObject({ kind: "ack" });
  });

  test("frees a stream's buffers on close, before its deadline", async () => {
    const bench = SwimHarness.started();
    const bufferRefs = [undefined, "connection reset by peer"].map((reason) => {
      const stream = accept(bench);
      const { buffer } = Uint8Array.of(6);
      bench.swim.receiveStream(0, stream, new Uint8Array(buffer));
      bench.swim.streams.handleClose(0, stream, reason);
      return new WeakRef(buffer);
    });
    setFlagsFromString("--expose-gc");
    await new Promise(setImmediate);
    (runInNewContext("gc") as () => void)();
    expect(bufferRefs.map((buffer) => buffer.deref())).toEqual([undefined, undefined]);
  });
});

describe("stream accounting and limits", () => {
  test("counts the bytes of a push/pull that arrives in two chunks", () => {
    const node = startQuietNode(0);
    const bytes = encodePlaintext({
      kind: "push-pull",
      join: false,
      members: [],
      userState: noBytes,
    });
    const stream = accept(node);
    for (const chunk of [bytes.subarray(0, 3), bytes.subarray(3)])
      node.swim.receiveStream(0, stream, chunk);
    const { counters } = node.swim;
    expect(counters).toMatchObject({ streamsAccepted: 1, streamBytesReceived: bytes.length });
    expect(counters.traffic.streamed.received["push-pull"]).toEqual({
      count: 1,
      bytes: bytes.length,
    });
    node.request(ping);
    expect(node.host.meter.take("memberlist.size.remote")).toEqual([bytes.length]);
  });

  test("accepts 2,048 streams, and another when one closes", () => {
    const node = startQuietNode(0);
    const tryAccept = () => node.swim.streams.accept(0, from);
    const streams = Array.from({ length: 2_049 }, tryAccept);
    expect(streams.indexOf(undefined)).toBe(2_048);
    node.swim.streams.handleClose(0, streams[0] as StreamId, "reset");
    expect([tryAccept(), tryAccept()]).toEqual([expect.any(Number), undefined]);
  });

  test("ignores the connect event of a stream that has ended", () => {
    expect(() => startQuietNode(0).swim.streams.handleConnect(7)).not.toThrow();
  });

  test("keeps a held connection open until the peer sends more data", () => {
    const node = startIdleNode(1, { refusals: true, watchConnections: true });
    node.swim.watcher.watch(node.now, ["m2"], () => {});
    node.run(500);
    const outputs = node.takeOutputs();
    expect(outputs).toMatchObject([{ kind: "dial", isHeld: true }, { kind: "write" }]);
    const { stream } = outputs[0] as { stream: StreamId };
    node.reply(stream, { kind: "ack", seq: 1, payload: Uint8Array.of(1, 0, 9) });
    expect(node.takeOutputs()).toEqual([]);
    node.swim.receiveStream(node.now, stream, Uint8Array.of(2));
    expect(node.takeOutputs()).toEqual([{ kind: "close", stream }]);
  });

  test("closes an outbound stream without an error message if the reply is unreadable", () => {
    const node = startQuietNode(0, { keyring: new Keyring([key]) });
    node.swim.pushPull(0, from);
    node.swim.receiveStream(0, node.takeDial()?.stream as StreamId, encodePlaintext(ping));
    expect(kinds(node.takeOutputs())).toEqual(["close"]);
  });
});
