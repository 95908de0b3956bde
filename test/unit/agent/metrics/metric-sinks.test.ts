import { createSocket } from "node:dgram";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import {
  type MetricSinkAddress,
  openStatsdSink,
  openStatsiteSink,
} from "../../../../src/agent/metrics/metric-servers.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { closedPort } from "../../../support/system/ports.ts";

function serverAt(ip: string, port: number): MetricSinkAddress {
  return { host: ip, ip, port };
}

function waitForConnection(sink: { readonly isConnected: boolean }): Promise<boolean> {
  return eventually("it is connected", () => sink.isConnected, { interval: 10 });
}

test.for(["127.0.0.1", "::1"])(
  "batches lines into statsd packets of at most 1,400 bytes (server at %s)",
  async (ip) => {
    const server = createSocket(ip === "::1" ? "udp6" : "udp4").bind(0, ip);
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const packets: string[] = [];
    server.on("message", (packet) => packets.push(String(packet)));
    const sink = openStatsdSink(serverAt(ip, server.address().port), new RecordedLog());
    onTestFinished(() => sink.close());
    await waitForConnection(sink);

    sink.write("one:1.000000|c\n");
    sink.write("two:2.500000|ms\n");
    await eventually("the first batch has arrived", () => packets.length > 0, { interval: 10 });
    expect(packets).toEqual(["one:1.000000|c\ntwo:2.500000|ms\n"]);

    packets.length = 0;
    // Of 100 lines of 27 bytes each, 51 fit into the first packet.
    const line = (index: number): string => `many${`${index}`.padStart(12, "0")}:1.00000|c\n`;
    expect(line(0)).toHaveLength(27);
    for (let index = 0; index < 100; index += 1) sink.write(line(index));
    await eventually("all lines have arrived", () => packets.join("").length === 2_700, {
      interval: 10,
    });
    expect(packets.map((packet) => packet.length)).toEqual([1_377, 1_323]);
    expect(packets.join("")).toBe(Array.from({ length: 100 }, (_, index) => line(index)).join(""));
  },
);

test("warns only once about an unreachable statsd server", async () => {
  const log = new RecordedLog();
  const sink = openStatsdSink(serverAt("127.0.0.1", closedPort), log);
  onTestFinished(() => sink.close());
  await waitForConnection(sink);
  await eventually(
    "several non-consecutive packets were refused",
    () => {
      sink.write("lost:1.000000|c\n");
      return log.lines.length > 2;
    },
    { interval: 150 },
  );
  expect(log.messagesAt("warn")).toEqual(["statsd server is unreachable"]);
});

test("logs a warning and continues when the statsd host does not resolve", async () => {
  const log = new RecordedLog();
  // The label is too long for DNS, so the lookup fails without a network query.
  const host = `${"x".repeat(64)}.invalid`;
  const sink = openStatsdSink({ host, ip: undefined, port: 1 }, log);
  onTestFinished(() => sink.close());
  sink.write("lost:1.000000|c\n");
  await eventually("the warning is logged", () => log.lines.length > 0, { interval: 10 });
  expect(log.messagesAt("warn")).toEqual(["statsd server is unreachable"]);
});

test("sends lines to statsite over one connection and reconnects when it breaks", async () => {
  const log = new RecordedLog();
  const clients: Socket[] = [];
  let text = "";
  const server = createServer((client) => {
    clients.push(client);
    client.on("data", (chunk) => {
      text += String(chunk);
    });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const sink = openStatsiteSink(serverAt("127.0.0.1", port), log, 20);
  onTestFinished(() => sink.close());
  await waitForConnection(sink);

  sink.write("one:1.000000|c\n");
  sink.write("two:2.500000|ms\n");
  await eventually("both lines have arrived", () => text.includes("two"), { interval: 10 });
  expect(text).toBe("one:1.000000|c\ntwo:2.500000|ms\n");
  expect(clients).toHaveLength(1);

  clients[0]?.destroy();
  text = "";
  await eventually("it has noticed", () => !sink.isConnected, { interval: 5 });
  sink.write("dropped:1.000000|c\n");
  await waitForConnection(sink);
  sink.write("again:1.000000|c\n");
  await eventually("the sink has reconnected", () => text !== "", { interval: 10 });
  expect(text).toBe("again:1.000000|c\n");
  expect(clients).toHaveLength(2);
  expect(log.lines.map(({ message }) => message)).toEqual([
    "statsite server is unreachable",
    "reconnected to statsite server",
  ]);
});

test("flushes pending lines to statsite on close", async () => {
  let text = "";
  let closed = false;
  const server = createServer((client) => {
    client.on("data", (chunk) => {
      text += String(chunk);
    });
    client.on("close", () => {
      closed = true;
    });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const sink = openStatsiteSink(serverAt("127.0.0.1", port), new RecordedLog());
  await waitForConnection(sink);
  sink.write("last:1.000000|c\n");
  sink.close();
  await eventually("the connection is closed", () => closed, { interval: 10 });
  expect(text).toBe("last:1.000000|c\n");
});

test("keeps statsd packets within max_packet_size", async () => {
  const server = createSocket("udp4").bind(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const sizes: number[] = [];
  server.on("message", ({ length }) => sizes.push(length));
  const sink = openStatsdSink(serverAt("127.0.0.1", server.address().port), new RecordedLog(), 600);
  onTestFinished(() => sink.close());
  await waitForConnection(sink);
  for (let index = 0; index < 100; index += 1) sink.write("line:10|c\n");
  await eventually("both packets have arrived", () => sizes.length === 2, { interval: 10 });
  expect(sizes).toEqual([600, 400]);
});

test("closing a statsite sink cancels its connection attempt", () => {
  const sockets: Socket[] = [];
  const record = ({ socket }) => sockets.push(socket);
  subscribe("net.client.socket", record);
  onTestFinished(() => void unsubscribe("net.client.socket", record));
  openStatsiteSink(serverAt("127.0.0.1", closedPort), new RecordedLog()).close();
  expect(sockets.map(({ destroyed }) => destroyed)).toEqual([true]);
});
