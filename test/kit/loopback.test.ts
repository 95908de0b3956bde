import { once } from "node:events";
import { createServer, isIPv4 } from "node:net";
import { expect, test } from "vitest";
import { freePort, freshIp } from "../../src/kit/loopback.js";

test("ports are free, below those of outgoing connections, and never given twice", async () => {
  const ip = "127.0.0.1";
  const ports = new Set<number>();
  for (let count = 0; count < 20; count += 1) ports.add(await freePort(ip));
  expect(ports.size).toBe(20);
  expect(Math.min(...ports)).toBeGreaterThanOrEqual(20_000);
  expect(Math.max(...ports)).toBeLessThan(32_000);
  const [port] = ports;
  const server = createServer().listen(port, ip);
  await once(server, "listening");
  server.close();
});

test("fresh addresses do not run out with their net", () => {
  const addresses = Array.from({ length: 600 }, freshIp);
  expect(new Set(addresses.filter(isIPv4)).size).toBe(600);
});
