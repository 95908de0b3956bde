import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { ProtocolDetector } from "../../../../../src/lb/drivers/handlers/protocol-detector.js";
import { freshIp } from "../../../../support/harness/loopback.js";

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
