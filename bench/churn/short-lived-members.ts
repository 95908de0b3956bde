import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { gossipPort } from "../../test/support/harness/agent-process.ts";
import {
  encodeAckFor,
  encodeJoinPacket,
  encodeLeavePacket,
} from "../../test/support/trial/short-lived-member.ts";

/** Time from a member's join until it leaves, in ms. */
const lifetime = 4_000;

/**
 * Makes scripted members at `ip` join and leave the agents at `agentIps`, `perSecond` times per
 * second. Resolves with a function that stops the churn.
 */
export async function startChurn(
  ip: string,
  agentIps: readonly string[],
  perSecond: number,
): Promise<() => void> {
  const udp = createSocket("udp4", (packet, { address, port }) => {
    const ack = encodeAckFor(packet);
    if (ack !== undefined) udp.send(ack, port, address);
  }).bind(gossipPort, ip);
  const tcp = createServer((socket) => socket.on("error", () => {}).destroy()).listen(
    gossipPort,
    ip,
  );
  await Promise.all([once(udp, "listening"), once(tcp, "listening")]);
  const address = { ip: Uint8Array.from(ip.split("."), Number), port: gossipPort };
  // The members do not gossip, so each one tells every agent about its join and its leave.
  const announce = (packet: Uint8Array): void => {
    for (const agentIp of agentIps) udp.send(packet, gossipPort, agentIp);
  };
  const concurrentMembers = Math.ceil((perSecond * lifetime) / 1_000);
  let count = 0;
  const period = 1_000 / perSecond;
  const startedAt = performance.now();
  const timer = setInterval(() => {
    // Catch up after a late tick, so that a busy machine does not lower the rate.
    while (count * period < performance.now() - startedAt) {
      count += 1;
      announce(encodeJoinPacket(`job${count}`, address));
      const finished = count - concurrentMembers;
      if (finished > 0) announce(encodeLeavePacket(`job${finished}`, count));
    }
  }, period);
  return () => {
    clearInterval(timer);
    udp.close();
    tcp.close();
  };
}
