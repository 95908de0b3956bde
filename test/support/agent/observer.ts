import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, type Server } from "node:net";
import { lzwDecompress } from "../../../src/wire/lzw.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import { encodeSerfMessage, encodeTags } from "../../../src/wire/serf-codec.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import type {
  AliveMessage,
  PacketMessage,
  StreamMessage,
} from "../../../src/wire/swim-messages.ts";
import { readMsgpackShape } from "./msgpack-shape.ts";

/** A decoded frame received from an agent. */
export interface CapturedFrame {
  readonly transport: "udp" | "tcp";
  /** Wrappers, outermost first: crc, compress. */
  readonly layers: readonly string[];
  /** Names of the message types in the frame. */
  readonly kinds: readonly string[];
  /** The msgpack shape of each message, prefixed with its type name. */
  readonly shapes: readonly string[];
  readonly bytes: Buffer;
  /** The payload after removing the wrappers. */
  readonly inner: Buffer;
}

const swimMessageNames: Readonly<Record<number, string>> = {
  0: "ping",
  1: "indirect-ping",
  2: "ack",
  3: "suspect",
  4: "alive",
  5: "dead",
  6: "push-pull",
  8: "user",
  11: "nack",
  13: "error",
};
const serfMessageNames: Readonly<Record<number, string>> = {
  0: "leave",
  1: "join",
  3: "user-event",
  4: "query",
  5: "query-response",
  9: "relay",
};

/** Decodes an unencrypted frame. Throws on anything that a stock Serf agent would not send. */
function decodeFrame(transport: "udp" | "tcp", bytes: Buffer): CapturedFrame {
  const layers: string[] = [];
  let inner = bytes;
  if (inner[0] === 12) {
    layers.push("crc");
    inner = inner.subarray(5);
  }
  if (inner[0] === 9) {
    layers.push("compress");
    inner = Buffer.from(lzwDecompress(compressedPayload(inner), 1 << 22));
  }
  const kinds: string[] = [];
  const shapes: string[] = [];
  const parts = inner[0] === 7 ? splitCompound(inner) : [inner];
  for (const part of parts) {
    const { kind, shape } = describeMessage(transport, part);
    kinds.push(kind);
    shapes.push(`${kind} ${shape}`);
  }
  return { transport, layers, kinds, shapes, bytes, inner };
}

function compressedPayload(frame: Buffer): Buffer {
  // The frame is {Algo: 0, Buf: raw}. Buf is the last value, so it extends from its header to the
  // end of the frame.
  const offset = frame.indexOf("a3427566", 0, "hex") + 4;
  const header = frame[offset] === 0xda ? 3 : frame[offset] === 0xdb ? 5 : 1;
  return frame.subarray(offset + header);
}

function splitCompound(frame: Buffer): Buffer[] {
  const count = frame[1] as number;
  const parts: Buffer[] = [];
  let offset = 2 + 2 * count;
  for (let index = 0; index < count; index += 1) {
    const length = frame.readUInt16BE(2 + 2 * index);
    parts.push(frame.subarray(offset, offset + length));
    offset += length;
  }
  return parts;
}

function describeMessage(transport: "udp" | "tcp", part: Buffer): { kind: string; shape: string } {
  const kind = swimMessageNames[part[0] as number] ?? `type ${part[0]}`;
  if (kind === "user" && transport === "udp") {
    const inner = serfMessageNames[part[1] as number] ?? `serf type ${part[1]}`;
    return { kind: `user.${inner}`, shape: readMsgpackShape(part, 2).shape };
  }
  if (kind === "push-pull") {
    const header = readMsgpackShape(part, 1);
    const first = readMsgpackShape(part, header.next);
    return { kind, shape: `${header.shape} ${first.shape}` };
  }
  return { kind, shape: readMsgpackShape(part, 1).shape };
}

/**
 * A fake member controlled by the test. It joins a real agent via push/pull, acks pings while
 * `acksPings` is set, and captures every frame that the agent sends to it.
 */
export class Observer {
  readonly name: string;
  readonly ip: string;
  readonly frames: CapturedFrame[] = [];
  acksPings = true;
  #udp: UdpSocket | undefined;
  #tcp: Server | undefined;

  constructor(name: string, ip: string) {
    this.name = name;
    this.ip = ip;
  }

  async open(): Promise<void> {
    const udp = createSocket("udp4");
    udp.on("message", (datagram, from) => this.#handlePacket(datagram, from.address, from.port));
    udp.bind(7946, this.ip);
    await once(udp, "listening");
    this.#udp = udp;
    const tcp = createServer((socket) => {
      const chunks: Buffer[] = [];
      socket.on("data", (chunk) => {
        chunks.push(chunk);
        try {
          const frame = decodeFrame("tcp", Buffer.concat(chunks));
          this.frames.push(frame);
          socket.destroy();
        } catch {
          // The frame is incomplete. Wait for more data.
        }
      });
      socket.on("error", () => {});
    });
    tcp.listen(7946, this.ip);
    await once(tcp, "listening");
    this.#tcp = tcp;
  }

  close(): void {
    this.#udp?.close();
    this.#tcp?.close();
  }

  get alive(): AliveMessage {
    return {
      kind: "alive",
      node: this.name,
      incarnation: 1,
      ip: Buffer.from(this.ip.split(".").map(Number)),
      port: 7946,
      meta: encodeTags(new Map([["role", "observer"]]), 5),
      versions: Buffer.from("010502020505", "hex"),
    };
  }

  /** Joins the agent at `to` and returns the decoded reply, which is also captured in `frames`. */
  async join(to: string): Promise<StreamMessage> {
    const { kind: _, ...state } = this.alive;
    return this.roundTrip(to, {
      kind: "push-pull",
      join: true,
      members: [{ ...state, state: "alive" }],
      userState: encodeSerfMessage({
        kind: "push-pull",
        ltime: 1,
        eventLtime: 1,
        queryLtime: 1,
        statusLtimes: new Map([[this.name, 1]]),
        leftMembers: [],
        events: new Array(512).fill(undefined),
      }),
    });
  }

  /** Sends `request` over a new TCP connection and returns the decoded reply. */
  async roundTrip(to: string, request: StreamMessage): Promise<StreamMessage> {
    const socket = connect(7946, to);
    const reader = new StreamReader({ keyring: undefined });
    socket.write(
      encodeStreamMessage(request, {
        compression: true,
        keyring: undefined,
        nonce: () => Buffer.alloc(12),
      }),
    );
    const chunks: Buffer[] = [];
    for await (const chunk of socket) {
      chunks.push(chunk as Buffer);
      const reply = reader.feed(chunk as Buffer);
      if (reply !== undefined) {
        socket.destroy();
        this.frames.push(decodeFrame("tcp", Buffer.concat(chunks)));
        return reply;
      }
    }
    throw new Error("the agent closed the connection without responding");
  }

  send(to: string, message: PacketMessage): void {
    this.sendBytes(to, encodePacketMessage(message));
  }

  sendBytes(to: string, bytes: Uint8Array): void {
    this.#udp?.send(bytes, 7946, to);
  }

  /** Returns the captured frames that contain a message of the given type. */
  framesContaining(kind: string, transport: "udp" | "tcp" = "udp"): CapturedFrame[] {
    return this.frames.filter(
      (frame) => frame.transport === transport && frame.kinds.includes(kind),
    );
  }

  #handlePacket(datagram: Buffer, from: string, port: number): void {
    const frame = decodeFrame("udp", datagram);
    this.frames.push(frame);
    for (const message of decodePacket(frame.inner).messages) {
      if (message.kind !== "ping" || !this.acksPings) continue;
      const ack = encodePacketMessage({ kind: "ack", seq: message.seq, payload: undefined });
      this.#udp?.send(ack, port, from);
    }
  }
}
