import { createSocket } from "node:dgram";

/**
 * Usage: `delay-relay.js IP MIN MAX`
 *
 * Returns every UDP datagram to its sender after MIN to MAX ms. Prints its port once it is listening.
 */
const [ip, ...bounds] = process.argv.slice(2);
const [min = 0, max = min] = bounds.map(Number);

const relay = createSocket("udp4", (packet, { address, port }) => {
  setTimeout(() => relay.send(packet, port, address), min + (max - min) * Math.random());
});

relay.bind(0, ip, () => process.stdout.write(`${relay.address().port}\n`));
