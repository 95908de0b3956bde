import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { ProtocolDetector } from "../../../../src/rotation/handler-pool/protocol-detector.ts";
import { freshIp } from "../../../support/harness/loopback.ts";

test("requires HTTP only from a server that has responded to it before", async () => {
  let speaksHttp = true;
  const server = createServer((_, response) => (speaksHttp ? response.end() : response.destroy()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const target = { ip: "127.0.0.1", port, probe: { path: "/", timeout: 60_000, tries: 1 } };
  let connections = 0;
  server.on("connection", () => {
    connections += 1;
  });
  const detector = new ProtocolDetector();
  expect(await detector.check(target)).toBe("200");
  speaksHttp = false;
  detector.retain([target]);
  expect(await detector.check(target)).toBeUndefined();
  detector.retain([]);
  expect(await detector.check(target)).toBe("");
  expect(connections).toBe(3);
  expect(await detector.check({ ...target, ip: freshIp() })).toBeUndefined();
  speaksHttp = true;
  expect(await detector.check(target)).toBe("");
  await detector.redetect(target);
  expect(await detector.check(target)).toBe("200");
});

/** Starts a server that counts the connections on which it has received data. */
async function startTcpServer(onConnection: (socket: Socket) => void) {
  const closed: Promise<boolean>[] = [];
  const server = createTcpServer((socket) => {
    const onClose = (resolve: (hasData: boolean) => void) =>
      socket.on("close", () => resolve(socket.bytesRead > 0));
    closed.push(new Promise(onClose));
    onConnection(socket.on("error", () => {}).resume());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return {
    target: { ip: "127.0.0.1", port, probe: { path: "/", timeout: 60_000, tries: 1 } },
    countRequests: async () => (await Promise.all(closed)).filter(Boolean).length,
  };
}

test("sends one request to a server that greets in another protocol, and detects that it is frozen", async () => {
  let isFrozen = false;
  const { countRequests, target } = await startTcpServer((socket) => {
    if (!isFrozen) socket.write("220 mail ESMTP\r\n");
  });
  const detector = new ProtocolDetector();
  expect(await detector.check(target)).toBe("");
  expect(await detector.check(target)).toBe("");
  await detector.redetect(target);
  isFrozen = true;
  const brief = { ...target, probe: { ...target.probe, timeout: 50 } };
  expect(await detector.check(brief)).toBeUndefined();
  expect(await countRequests()).toBe(1);
});

test("sends one request to a server that only replies in another protocol, and then only connects", async () => {
  let connections = 0;
  const { countRequests, target } = await startTcpServer((socket) => {
    socket.once("data", () => socket.write("ERROR\r\n"));
    connections += 1;
    // This ends the wait for a greeting before its timeout.
    if (connections === 2) socket.resetAndDestroy();
  });
  const detector = new ProtocolDetector();
  expect(await detector.check(target)).toBe("");
  expect(await detector.check(target)).toBe("");
  await detector.redetect(target);
  expect(await countRequests()).toBe(1);
});
