// Programs for `node -e` that do an agent's I/O without its logic. They show which part of the cost
// any agent on Node.js would have.
import { gossipPort, rpcPort } from "../../test/support/harness/agent-process.ts";

/** Opens an agent's sockets and does nothing else. Its argument is the address to bind to. */
export const bareNode = `const [ip] = process.argv.slice(1);
const udp = require("node:dgram").createSocket("udp4").bind(${gossipPort}, ip);
for (const port of [${gossipPort}, ${rpcPort}]) require("node:net").createServer().listen(port, ip);`;

/** Opens a connection and prints a line. This is the baseline for any CLI client on Node.js. */
export const bareClient = `const socket = require("node:net").connect(${rpcPort}, "127.0.0.1", () => {
  process.stdout.write("\\n");
  socket.destroy();
});`;

/**
 * Answers pings, and probes one peer per second. The further arguments are the peers' addresses.
 * The rates and packet sizes here and below are those of an idle agent in the README's site.
 */
const bareMember = `${bareNode}
const peers = process.argv.slice(2);
const probe = Buffer.alloc(65);
const serverPing = Buffer.alloc(35);
const acksByPingSize = new Map([
  [probe.length, Buffer.alloc(150)],
  [serverPing.length, Buffer.alloc(20)],
]);
udp.on("message", (packet, { address, port }) => {
  const ack = acksByPingSize.get(packet.length);
  if (ack !== undefined) udp.send(ack, port, address);
});
let probeCount = 0;
setInterval(() => udp.send(probe, ${gossipPort}, peers[probeCount++ % peers.length]), 1000);
function holdConnection(peer) {
  require("node:net").connect(${gossipPort}, peer).on("error", () => setTimeout(holdConnection, 100, peer));
}`;

/** A member that holds a connection to each peer, and pings each one every 100 ms. */
export const bareBalancer = `${bareMember}
for (const peer of peers) holdConnection(peer);
setInterval(() => {
  for (const peer of peers) udp.send(serverPing, ${gossipPort}, peer);
}, 100);`;

/**
 * A member that holds connections to its last three peers, and requests `/` from port 8080 on a new
 * connection every second. It prints "ready" at the first response.
 */
export const bareServer = `${bareMember}
for (const peer of peers.slice(-3)) holdConnection(peer);
let isReady = false;
setInterval(() => {
  const request = require("node:http").get({ host: ip, port: 8080, agent: false }, (response) => {
    response.resume();
    if (!isReady) process.stdout.write("ready\\n");
    isReady = true;
  });
  // The application listens only after a delay. A later error must end the measurement.
  if (!isReady) request.on("error", () => {});
}, 1000);`;
