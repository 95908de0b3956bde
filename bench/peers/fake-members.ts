import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, type Server } from "node:net";
import { openPacket } from "../../src/wire/envelope.ts";
import { decodePacket, encodePacketMessage } from "../../src/wire/packet.ts";
import { decodeSerfMessage, encodeSerfMessage, encodeTags } from "../../src/wire/serf-codec.ts";
import {
  encodeStreamMessage,
  StreamReader,
  type StreamSealOptions,
} from "../../src/wire/stream.ts";
import type { PushNodeState } from "../../src/wire/swim-messages.ts";
import { gossipPort } from "../../test/support/harness/agent-process.ts";
import { freshNet } from "../../test/support/harness/loopback.ts";

/** The memberlist and Serf protocol versions that both implementations advertise. */
const versions = Uint8Array.of(1, 5, 2, 2, 5, 5);

const servicePort = 8_080;

const sealing: StreamSealOptions = {
  compression: true,
  keyring: undefined,
  nonce: () => new Uint8Array(12),
};

/**
 * A set of fake members spread over a few addresses. Every ping to those addresses is acked, so an
 * agent keeps the members alive.
 */
export class FakeMembers {
  /** Called for every copy of a user event that a member receives. */
  onUserEvent: () => void = () => {};
  readonly #ips: readonly string[];
  readonly #size: number;
  readonly #getName: (index: number) => string;
  readonly #udpSockets: Socket[] = [];
  readonly #listeners: Server[] = [];
  readonly #silentIps = new Set<string>();

  constructor(
    ips: readonly string[],
    size: number,
    getName = (index: number) => `made-up-${index}`,
  ) {
    this.#ips = ips;
    this.#size = size;
    this.#getName = getName;
  }

  async open(): Promise<void> {
    for (const ip of this.#ips) {
      const udp = createSocket("udp4", (packet, { address, port }) => {
        if (this.#silentIps.has(ip)) return;
        const frame = openPacket(packet, { keyring: undefined });
        for (const message of decodePacket(frame).messages) {
          if (message.kind === "user" && decodeSerfMessage(message.payload).kind === "user-event")
            this.onUserEvent();
          if (message.kind !== "ping") continue;
          const ack = encodePacketMessage({ kind: "ack", seq: message.seq, payload: undefined });
          udp.send(ack, port, address);
        }
      });
      const tcp = createServer((socket) => socket.on("error", () => {}).destroy());
      this.#udpSockets.push(udp.bind(gossipPort, ip));
      this.#listeners.push(tcp.listen(gossipPort, ip));
      await Promise.all([once(udp, "listening"), once(tcp, "listening")]);
    }
  }

  /** Starts a web server at each address, on the port that the members advertise. */
  async openServices(): Promise<void> {
    for (const ip of this.#ips) {
      const service = createHttpServer((_, response) => {
        if (!this.#silentIps.has(ip)) response.end();
      });
      this.#listeners.push(service.listen(servicePort, ip));
      await once(service, "listening");
    }
  }

  /** Announces all fake members to the agent at `ip` in one push/pull. */
  async pushTo(ip: string): Promise<void> {
    const userState = encodeSerfMessage({
      kind: "push-pull",
      ltime: 1,
      eventLtime: 1,
      queryLtime: 1,
      statusLtimes: new Map(),
      leftMembers: [],
      events: [],
    });
    const members = Array.from({ length: this.#size }, (_, index) => this.#createMember(index));
    const message = { kind: "push-pull", join: false, members, userState } as const;
    const socket = connect(gossipPort, ip);
    const reader = new StreamReader({ keyring: undefined });
    socket.write(encodeStreamMessage(message, sealing));
    try {
      // The reply shows that the agent has received our state.
      for await (const chunk of socket) if (reader.feed(chunk as Buffer) !== undefined) return;
      throw new Error(`${ip} closed the push/pull connection`);
    } finally {
      socket.destroy();
    }
  }

  /** Tells the agent at `ip` that a member has left. */
  leave(index: number, ip: string): void {
    const { incarnation, node } = this.#createMember(index);
    const packet = encodePacketMessage({ kind: "dead", incarnation, node, from: node });
    this.#udpSockets[0]?.send(packet, gossipPort, ip);
  }

  /** Stops responding to pings and HTTP requests at a member's address. */
  silence(index: number): void {
    this.#silentIps.add(this.#getIp(index));
  }

  close(): void {
    for (const socket of [...this.#udpSockets, ...this.#listeners]) socket.close();
  }

  #getIp(index: number): string {
    return this.#ips[index % this.#ips.length] as string;
  }

  #createMember(index: number): PushNodeState {
    const tags = new Map([
      ["role", "web"],
      ["port", String(servicePort)],
      ["zone", `zone-${index % 5}`],
    ]);
    return {
      node: this.#getName(index),
      incarnation: 1,
      ip: Uint8Array.from(this.#getIp(index).split("."), Number),
      port: gossipPort,
      meta: encodeTags(tags, 5),
      state: "alive",
      versions,
    };
  }
}

/** Returns `count` unused loopback addresses. */
export function allocateAddresses(count: number): string[] {
  const nets = Array.from({ length: Math.ceil(count / 250) }, freshNet);
  return nets
    .flatMap((net) => Array.from({ length: 250 }, (_, host) => net(host + 1)))
    .slice(0, count);
}
