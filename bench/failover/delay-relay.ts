import { createSocket } from "node:dgram";

/**
 * Usage: `delay-relay.js IP`
 *
 * Returns every UDP datagram to its sender after 30 to 70 ms. Prints its port once it is listening.
 */
const [ip] = process.argv.slice(2);

const relay = createSocket("udp4", (packet, { address, port }) => {
  setTimeout(() => relay.send(packet, port, address), 30 + 40 * Math.random());
});

relay.bind(0, ip, () => process.stdout.write(`${relay.address().port}\n`));
