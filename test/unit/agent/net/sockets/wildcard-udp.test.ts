import { createSocket, type RemoteInfo } from "node:dgram";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { bindUdp } from "../../../../../src/agent/net/sockets/sockets.ts";
import { listUdpDestinations } from "../../../../../src/agent/net/sockets/udp-destinations.ts";
import {
  type WildcardUdpDeps,
  WildcardUdpListener,
} from "../../../../../src/agent/net/sockets/wildcard-udp.ts";
import { scheduleTimeout } from "../../../../../src/system/timers.ts";
import { freshIp, requireLoopbackRange } from "../../../../support/harness/loopback.ts";

function createDeps(listAddresses: WildcardUdpDeps["listAddresses"]): WildcardUdpDeps {
  return {
    now: () => performance.now(),
    schedule: scheduleTimeout,
    listAddresses,
    onDatagram: (packet, _from, reply) => reply(packet),
    onError: () => {},
  };
}

/** Starts an echo server and returns its port. */
async function startEcho(host: string, list = listUdpDestinations): Promise<number> {
  let boundPort = 0;
  const deps = createDeps((port) => {
    boundPort = port;
    return list(port);
  });
  const listener = await WildcardUdpListener.bind(host, 0, deps);
  onTestFinished(() => new Promise<void>((resolve) => listener.close(resolve)));
  return boundPort;
}

/** Sends a datagram and returns the source address of the reply. */
async function getReplySource(address: string, port: number, isConnected = false): Promise<string> {
  const client = createSocket("udp4");
  onTestFinished(() => void client.close());
  if (isConnected) client.connect(port, address, () => client.send("x"));
  else client.send("x", port, address);
  const [, from] = (await once(client, "message")) as [Buffer, RemoteInfo];
  return from.address;
}

test.for(["0.0.0.0", "::"])("on %s, replies from the address that was queried", async (host) => {
  requireLoopbackRange();
  const port = await startEcho(host);
  expect(await getReplySource("127.0.0.1", port)).toBe("127.0.0.1");
  expect(await getReplySource("127.0.0.53", port)).toBe("127.0.0.53");
  for (const address of [freshIp(), freshIp()]) {
    expect(await getReplySource(address, port, true)).toBe(address);
  }
});

test("replies to the first datagram for a new address, and releases a removed address", async () => {
  const [first, second] = [freshIp(), freshIp()];
  let addresses = [first];
  const port = await startEcho("0.0.0.0", async () => addresses);
  addresses = [second];
  expect(await getReplySource(second, port)).toBe(second);
  expect(await getReplySource(first, port)).toBe("127.0.0.1");
});

test("rejects a port that another socket has bound with SO_REUSEADDR", async () => {
  const other = await bindUdp(freshIp(), 0, { reuseAddr: true });
  onTestFinished(() => void other.close());
  const deps = createDeps(listUdpDestinations);
  await expect(WildcardUdpListener.bind("0.0.0.0", other.address().port, deps)).rejects.toThrow(
    "EADDRINUSE",
  );
});
