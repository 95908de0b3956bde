import type { Address } from "../../../src/base/cluster/address.ts";
import { assert } from "../../../src/base/errors.ts";
import type { Bytes, Millis } from "../../../src/base/units.ts";
import { openPacket } from "../../../src/wire/envelope.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import { decodeSerfMessage, encodeSerfMessage, encodeTags } from "../../../src/wire/serf-codec.ts";
import type { SerfMessage, SerfPushPull } from "../../../src/wire/serf-messages.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import type {
  PacketMessage,
  PushNodeState,
  StreamMessage,
} from "../../../src/wire/swim-messages.ts";
import { type ClusterNode, type NodeOptions, SerfCluster } from "./serf-cluster.ts";

/** The protocol versions that a stock Serf agent advertises. */
export const stockVersions = Uint8Array.of(1, 5, 2, 2, 5, 5);

/** Returns the address of a fake peer. */
export function peerAddress(host: number): Address {
  return { ip: Uint8Array.of(10, 0, 1, host), port: 7946 };
}

/** A single Serf state machine named `self`. Tests simulate its peers by injecting packets. */
export class SerfHarness {
  readonly cluster: SerfCluster;
  readonly node: ClusterNode;

  constructor(options: NodeOptions = {}) {
    this.cluster = new SerfCluster();
    this.node = this.cluster.add("self", options);
  }

  get serf(): ClusterNode["serf"] {
    return this.node.serf;
  }

  /** Delivers a packet that contains one message. */
  receive(message: PacketMessage, from = peerAddress(99)): void {
    this.receiveBytes(encodePacketMessage(message), from);
  }

  receiveBytes(datagram: Bytes, from = peerAddress(99)): void {
    this.serf.receivePacket(this.cluster.now, from, datagram);
    this.cluster.flush(this.node);
  }

  /** Delivers a Serf message in a SWIM user packet. */
  receiveSerf(message: SerfMessage): void {
    this.receiveSerfBytes(encodeSerfMessage(message));
  }

  receiveSerfBytes(payload: Bytes): void {
    this.receive({ kind: "user", payload });
  }

  /** Delivers a Serf message over a TCP stream. */
  receiveSerfOnStream(message: SerfMessage): void {
    this.#request({ kind: "user", payload: encodeSerfMessage(message) });
  }

  /** Delivers an alive message for `name`. */
  receiveAlive(
    name: string,
    host: number,
    { incarnation = 1, tags = {} }: { incarnation?: number; tags?: Record<string, string> } = {},
  ): void {
    const { ip, port } = peerAddress(host);
    const meta = encodeTags(new Map(Object.entries(tags)), 5);
    const versions = stockVersions;
    this.receive({ kind: "alive", node: name, incarnation, ip, port, meta, versions });
  }

  /** Delivers a dead message for `name`. Pass `from: name` to simulate a graceful leave. */
  receiveDead(name: string, { incarnation = 1, from = "somebody" } = {}): void {
    this.receive({ kind: "dead", node: name, incarnation, from });
  }

  /**
   * Performs an inbound push/pull with `state` as the Serf user state. Returns the Serf user state
   * of the reply.
   */
  pushPull(state: SerfMessage, join = false, members: readonly PushNodeState[] = []): SerfPushPull {
    const userState = encodeSerfMessage(state);
    const reply = this.#request({ kind: "push-pull", join, members, userState });
    assert(reply?.kind === "push-pull", "a push/pull is answered with one");
    const remote = decodeSerfMessage(reply.userState);
    assert(remote.kind === "push-pull", "the user state is Serf's");
    return remote;
  }

  /** Sends `message` on an inbound stream and returns the reply. */
  #request(message: StreamMessage): StreamMessage | undefined {
    const secrets = { keyring: undefined };
    const nonce = (): Bytes => new Uint8Array(12);
    const stream = this.serf.acceptStream(this.cluster.now, peerAddress(99));
    assert(stream !== undefined, "the stream is accepted");
    const request = encodeStreamMessage(message, { ...secrets, compression: false, nonce });
    this.serf.receiveStream(this.cluster.now, stream, request);
    const outputs = this.serf.drain();
    this.cluster.perform(this.node, outputs);
    const reader = new StreamReader(secrets);
    let reply: StreamMessage | undefined;
    for (const output of outputs) if (output.kind === "write") reply ??= reader.feed(output.bytes);
    return reply;
  }

  run(duration: Millis): void {
    this.cluster.run(duration);
  }

  /** Returns the messages sent since the last call. */
  takeSent(): { to: Address; message: PacketMessage }[] {
    return this.node.sent.splice(0).flatMap(({ to, payload }) => {
      const frame = openPacket(payload, { keyring: undefined });
      return decodePacket(frame).messages.map((message) => ({ to, message }));
    });
  }

  /** Returns the Serf messages sent since the last call. */
  takeSerfSent(): { to: Address; payload: Bytes; message: SerfMessage }[] {
    return this.takeSent().flatMap(({ to, message }) =>
      message.kind === "user"
        ? [{ to, payload: message.payload, message: decodeSerfMessage(message.payload) }]
        : [],
    );
  }
}

/** Builds an empty Serf push/pull state, with optional overrides. */
export function remoteState(overrides: Partial<SerfPushPull> = {}): SerfPushPull {
  return {
    kind: "push-pull",
    ltime: 1,
    eventLtime: 1,
    queryLtime: 1,
    statusLtimes: new Map(),
    leftMembers: [],
    events: [],
    ...overrides,
  };
}
