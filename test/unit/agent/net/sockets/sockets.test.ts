import { expect, onTestFinished, test, vi } from "vitest";
import {
  closeGossipSockets,
  openGossipSockets,
  retryOnPortConflict,
} from "../../../../../src/agent/net/sockets/sockets.ts";
import { parseTestIp, tcpLimits } from "../../../../support/agent/loopback-member.ts";
import { freshIp } from "../../../../support/harness/loopback.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";
import { servicePort } from "../../../../support/system/ports.ts";
import { occupyUdpPorts } from "../../../../support/system/udp-conflicts.ts";

async function open(ip: string, port: number) {
  const sockets = await openGossipSockets(
    { ip: parseTestIp(ip), port },
    tcpLimits,
    new RecordedLog(),
  );
  onTestFinished(() => closeGossipSockets(sockets));
  return sockets;
}

test("with port 0, releases the TCP ports that are in use for UDP and picks another", async () => {
  const conflicting = occupyUdpPorts(2);
  await open("127.0.0.1", 0);
  expect(conflicting.map(({ listening }) => listening)).toEqual([false, false]);
});

test("with port 0, gives up after 10 ports that are in use for UDP", async () => {
  const conflicting = occupyUdpPorts(11);
  await expect(open("127.0.0.1", 0)).rejects.toThrow(/UDP listener.*address already in use/);
  expect(conflicting).toHaveLength(10);
});

test("does not retry a fixed port that is in use for UDP", async () => {
  const ip = freshIp();
  const conflicting = occupyUdpPorts(2);
  await expect(open(ip, servicePort)).rejects.toThrow(/UDP listener.*address already in use/);
  expect(conflicting).toHaveLength(1);
});

test("with port 0, does not retry an error other than a port conflict", async () => {
  const cause = Object.assign(new Error("bind EADDRNOTAVAIL"), { code: "EADDRNOTAVAIL" });
  const error = new Error("failed to start", { cause });
  const openSockets = vi.fn(() => Promise.reject(error));
  await expect(retryOnPortConflict(0, openSockets)).rejects.toBe(error);
  expect(openSockets).toHaveBeenCalledOnce();
});
