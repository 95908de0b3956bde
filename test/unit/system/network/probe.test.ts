import { once } from "node:events";
import { createServer } from "node:net";
import { setImmediate as nextLoopIteration } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { probeSocket } from "../../../../src/system/network/probe.ts";

async function listen() {
  const server = createServer((socket) => socket.on("error", () => {}).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { host: "127.0.0.1", port: server.address().port };
}

const shortConnect = { connect: 10, exchange: () => 600_000 };

test("accepts a connection that was established while the process was blocked", async () => {
  const address = await listen();
  // Timers are the next phase of the event loop, so the overdue ones run before the socket is polled.
  await nextLoopIteration();
  const result = probeSocket(address, { connect: 5, exchange: () => 5 }, async () => "connected");
  await new Promise(process.nextTick);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
  expect(await result).toBe("connected");
});

test("fails after the connect timeout if no connection is established", async () => {
  const address = { host: "unanswered.invalid", port: 80, lookup: () => {} };
  await expect(probeSocket(address, shortConnect, async () => {})).rejects.toThrow(
    "not connected after 10ms",
  );
});

test("does not apply the connect timeout to the exchange", async () => {
  const exchange = () => new Promise((resolve) => setTimeout(resolve, 50, "done"));
  expect(await probeSocket(await listen(), shortConnect, exchange)).toBe("done");
});
