import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { TcpStreamTransport } from "../../../../../src/agent/net/sockets/tcp-streams.ts";
import { parseTestIp, tcpLimits } from "../../../../support/agent/loopback-member.ts";
import { eventually } from "../../../../support/harness/waiting.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";
import { closedPort } from "../../../../support/system/ports.ts";

interface CloseEvent {
  readonly reason: string | undefined;
  readonly refused: boolean | undefined;
}

/** Dials `host`, writes one byte and returns how the stream was closed. */
async function dialUntilClosed(host: string, port: number): Promise<CloseEvent> {
  const tcp = await TcpStreamTransport.listen(
    { ip: parseTestIp("127.0.0.1"), port: 0 },
    tcpLimits,
    new RecordedLog(),
  );
  onTestFinished(() => tcp.stop());
  return new Promise((resolve) => {
    tcp.start({
      accept: () => undefined,
      connected: () => {},
      receive: () => {},
      closed: (_stream, reason, refused) => resolve({ reason, refused }),
    });
    tcp.dial(1, { ip: parseTestIp(host), port });
    tcp.write(1, Uint8Array.of(1));
  });
}

test("reports a stream to a closed port as refused", async () => {
  const port = closedPort;
  const { reason, refused } = await dialUntilClosed("127.0.0.1", port);
  expect(reason).toBe(`dial tcp 127.0.0.1:${port}: connect: connection refused`);
  expect(refused).toBe(true);
});

test("does not report a connection as refused when it is reset after being accepted", async () => {
  const server = createServer((socket) => socket.resetAndDestroy()).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const { reason, refused } = await dialUntilClosed("127.0.0.1", port);
  expect(reason).toMatch(/connection reset by peer|EPIPE|broken pipe/);
  expect(refused).toBe(false);
});

test("evicts the least recently active connection at the connection limit", async () => {
  const log = new RecordedLog();
  const limits = { gossip: 2, dialled: 1 };
  const tcp = await TcpStreamTransport.listen(
    { ip: parseTestIp("127.0.0.1"), port: 0 },
    limits,
    log,
  );
  onTestFinished(() => tcp.stop());
  let streams = 0;
  const ended: number[] = [];
  const accept = (): number => ++streams;
  const closed = (stream: number): void => void ended.push(stream);
  tcp.start({ accept, connected: () => {}, receive: () => {}, closed });
  for (let count = 1; count <= 4; count += 1) {
    const peer = connect(tcp.bound.port, "127.0.0.1").on("error", () => {});
    onTestFinished(() => void peer.destroy());
    await eventually("it is accepted", () => streams === count);
  }
  await eventually("two are closed", () => ended.length === 2);
  expect(ended).toEqual([1, 2]);
  expect(log.messagesAt("warn")).toHaveLength(1);
});

test("does not report an undialable address as refused", async () => {
  const { reason, refused = false } = await dialUntilClosed("255.255.255.255", 9);
  expect(reason).toContain("dial tcp");
  expect(refused).toBe(false);
});

test("serves a connection that arrived before it was started", async () => {
  const address = { ip: parseTestIp("127.0.0.1"), port: 0 };
  const tcp = await TcpStreamTransport.listen(
    address,
    { gossip: 1, dialled: 1 },
    new RecordedLog(),
  );
  onTestFinished(() => tcp.stop());
  await once(connect(tcp.bound.port, "127.0.0.1").end("early"), "connect");
  // The second connection exceeds the limit, and its end shows that the first has been accepted.
  await once(connect(tcp.bound.port, "127.0.0.1").resume(), "close");
  let received = "";
  const receive = (_stream, chunk) => {
    received += chunk;
  };
  tcp.start({ accept: () => 1, connected: () => {}, receive, closed: () => {} });
  await expect.poll(() => received).toBe("early");
});
