import { createSocket } from "node:dgram";
import { once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { UdpSocket } from "../../../../../src/agent/net/sockets/sockets.ts";
import { type Address, formatAddress, formatIp } from "../../../../../src/base/cluster/address.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";
import { eventually } from "../../../../support/harness/waiting.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";

interface Received {
  readonly from: Address;
  readonly text: string;
}

test("sends and receives IPv4 and IPv6 on a dual-stack socket and reports IPv4 as 4 bytes", async () => {
  const log = new RecordedLog();
  const socket = await UdpSocket.bind({ host: "::", port: 0, dual: true }, log);
  onTestFinished(() => socket.close());
  const received: Received[] = [];
  socket.start((from, payload) => received.push({ from, text: String(Buffer.from(payload)) }));
  for (const [family, host] of [
    ["udp4", "127.0.0.1"],
    ["udp6", "::1"],
  ] as const) {
    const peer = createSocket(family).bind(0, host);
    onTestFinished(() => void peer.close());
    await once(peer, "listening");
    const to = { ip: parseTestIp(host), port: peer.address().port };
    socket.send(to, Buffer.from("there"));
    const [payload, { port }] = (await once(peer, "message")) as [Buffer, { port: number }];
    expect(String(payload)).toBe("there");
    peer.send("", port, host);
    peer.send("back", port, host);
    const { from, text } = await eventually("the reply has arrived", () => received.pop(), {
      interval: 5,
    });
    expect(text).toBe("back");
    expect(formatAddress(from)).toBe(formatAddress(to));
    expect(formatIp(from.ip)).toBe(host);
    expect(from.ip).toHaveLength(family === "udp4" ? 4 : 16);
  }
  // An IPv4-mapped address reaches the same IPv4 peer.
  const peer = createSocket("udp4").bind(0, "127.0.0.1");
  onTestFinished(() => void peer.close());
  await once(peer, "listening");
  socket.send(
    { ip: parseTestIp("::ffff:127.0.0.1"), port: peer.address().port },
    Buffer.from("long"),
  );
  const [payload] = (await once(peer, "message")) as [Buffer];
  expect(String(payload)).toBe("long");
  expect(log.lines).toEqual([]);
});

test("counts send errors and logs them at debug level", async () => {
  const log = new RecordedLog();
  const socket = await UdpSocket.bind({ host: "127.0.0.1", port: 0, dual: false }, log);
  onTestFinished(() => socket.close());
  socket.send({ ip: parseTestIp("127.0.0.1"), port: 0 }, Uint8Array.of(1));
  socket.send({ ip: parseTestIp("::1"), port: 9 }, Uint8Array.of(1));
  socket.send({ ip: parseTestIp("127.0.0.1"), port: 9 }, new Uint8Array(70_000));
  await eventually("all three are counted", () => socket.sendErrors === 3, { interval: 5 });
  expect(log.messagesAt("debug")).toEqual(Array(3).fill("failed to send packet"));
});

/** Returns a socket that has read `payloads`, but has not been started. */
async function receiveBeforeStart(payloads: readonly string[]): Promise<UdpSocket> {
  const socket = await UdpSocket.bind(
    { host: "127.0.0.1", port: 0, dual: false },
    new RecordedLog(),
  );
  const peer = createSocket("udp4").bind(0, "127.0.0.1");
  onTestFinished(() => void peer.close());
  await once(peer, "listening");
  socket.send({ ip: parseTestIp("127.0.0.1"), port: peer.address().port }, Uint8Array.of(1));
  const [, { port }] = await once(peer, "message");
  for (const payload of payloads) {
    peer.send(payload, port, "127.0.0.1");
    // The event loop reads both sockets in the same turn.
    peer.send(payload, peer.address().port, "127.0.0.1");
    await once(peer, "message");
    await nextTurn();
  }
  return socket;
}

test("delivers the first 128 datagrams that arrived before it was started, in order", async () => {
  const payloads = Array.from({ length: 140 }, (_, index) => String(index));
  const socket = await receiveBeforeStart(payloads);
  onTestFinished(() => socket.close());
  const received: string[] = [];
  socket.start((_from, payload) => received.push(String(payload)));
  expect(received).toEqual([]);
  await nextTurn();
  expect(received).toEqual(payloads.slice(0, 128));
});

test("does not deliver an early datagram after it has been closed", async () => {
  const socket = await receiveBeforeStart(["early"]);
  const received: string[] = [];
  socket.start((_from, payload) => received.push(String(payload)));
  await socket.close();
  await nextTurn();
  expect(received).toEqual([]);
});
