import type { Bytes } from "../base/units.js";
import { emptyBytes } from "../wire/bytes.js";
import type { PingMessage, StreamMessage } from "../wire/swim-messages.js";

/*
 * The messages with which a node watches a member (see member-watcher.ts). They are ordinary pings
 * and acks, so Serf agents handle them as usual, but gossipd agents can recognise them.
 */

/**
 * Builds a ping that names its sender but has no source address, a combination that memberlist
 * never sends. Every receiver acks it to the address that it came from.
 */
export function createWatchPing(seq: number, node: string, sourceNode: string): PingMessage {
  return { kind: "ping", seq, node, sourceNode, sourceIp: emptyBytes, sourcePort: 0 };
}

export function isWatchPing({ sourceNode, sourcePort }: PingMessage): boolean {
  return sourceNode !== "" && sourcePort === 0;
}

/**
 * The payload of a TCP ack whose sender keeps the connection open. memberlist's TCP acks have no
 * payload.
 */
export const holdAckPayload: Bytes = Uint8Array.of(1);

export function isHoldAck(message: StreamMessage): boolean {
  if (message.kind !== "ack") return false;
  return message.payload?.length === 1 && message.payload[0] === holdAckPayload[0];
}
