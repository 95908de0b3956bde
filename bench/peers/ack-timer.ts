import { createSocket } from "node:dgram";
import type { Instant, Millis } from "../../src/base/units.ts";
import { openPacket } from "../../src/wire/envelope.ts";
import { decodePacket, encodePacketMessage } from "../../src/wire/packet.ts";
import { gossipPort } from "../../test/support/harness/agent-process.ts";

/** Measures how long an agent takes to acknowledge pings, as a peer that probes it would. */
export class AckTimer {
  slowest: Millis = 0;
  readonly #ip: string;
  readonly #socket = createSocket("udp4", (packet) => this.#receive(packet));
  /** By sequence number. */
  readonly #sentAt: Instant[] = [];

  constructor(ip: string) {
    this.#ip = ip;
    this.#socket.bind(0, ip);
  }

  ping(): void {
    const seq = this.#sentAt.push(performance.now()) - 1;
    const source = { sourceIp: new Uint8Array(), sourcePort: 0, sourceNode: "" };
    const packet = encodePacketMessage({ kind: "ping", seq, node: "", ...source });
    this.#socket.send(packet, gossipPort, this.#ip);
  }

  close(): void {
    this.#socket.close();
  }

  #receive(packet: Buffer): void {
    for (const message of decodePacket(openPacket(packet, { keyring: undefined })).messages) {
      const sentAt = message.kind === "ack" ? this.#sentAt[message.seq] : undefined;
      if (sentAt !== undefined) this.slowest = Math.max(this.slowest, performance.now() - sentAt);
    }
  }
}
