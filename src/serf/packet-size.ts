import { OperatorError } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";
import {
  getMaxDirectUserMessageBytes,
  getMaxUserBroadcastBytes,
  getPacketBudgetBytes,
  type PacketSizeConfig,
} from "../swim/transport/packet-budget.ts";
import { compoundPartOverheadBytes } from "../wire/compound.ts";
import { encodePacketMessage } from "../wire/packet.ts";
import type { SerfConfig } from "./config.ts";
import { createVersionVector } from "./membership-record.ts";

/*
 * Checks the local node's messages against `max_packet_size`, so that the operator gets an error
 * instead of a message that never arrives.
 */

/**
 * The valid packet size limits. The minimum leaves room for a ping or an ack with network
 * coordinates, and the maximum is the largest UDP payload over IPv4.
 */
const packetSizeRange = { min: 512, max: 65_507 };

/** Throws {@link OperatorError} if `bytes` is not a valid packet size limit. */
export function validateMaxPacketSize(bytes: number): void {
  const { min, max } = packetSizeRange;
  if (bytes >= min && bytes <= max) return;
  throw new OperatorError(
    `invalid max_packet_size ${bytes} (expected ${min} to ${max} bytes; use the network's MTU minus 48)`,
    { code: "GOSSIPD_ERR_INVALID_CONFIG" },
  );
}

/** Returns the size limit of an encoded query response, taking the packet size limit into account. */
export function getResponseSizeLimit(config: SerfConfig): number {
  return Math.min(config.queryResponseSizeLimit, getMaxDirectUserMessageBytes(config));
}

/** Returns an error message if an encoded query response is too large to send. */
export function findResponseSizeError(config: SerfConfig, response: Bytes): string | undefined {
  const limit = getResponseSizeLimit(config);
  if (response.length <= limit) return undefined;
  if (limit === config.queryResponseSizeLimit) return `response exceeds limit of ${limit} bytes`;
  return describeExcess(config, "response", response.length, limit);
}

/** Throws {@link OperatorError} if the packet size limit prevents gossiping an event or a query. */
export function checkBroadcastSize(config: SerfConfig, subject: string, encoded: Bytes): void {
  checkSize(config, subject, encoded.length, getMaxUserBroadcastBytes(config));
}

/**
 * Throws {@link OperatorError} if the packet size limit prevents gossiping the local node's alive
 * message with the encoded tags `meta`.
 */
export function checkAliveMessageSize(
  config: PacketSizeConfig & Pick<SerfConfig, "name" | "delegateVersion">,
  meta: Bytes,
): void {
  // The incarnation and the address can change later, so their largest encodings are assumed.
  const { length } = encodePacketMessage({
    kind: "alive",
    node: config.name,
    incarnation: 0xffff_ffff,
    ip: new Uint8Array(16),
    port: 0xffff,
    meta,
    versions: createVersionVector(config.delegateVersion),
  });
  const limit = getPacketBudgetBytes(config) - compoundPartOverheadBytes;
  checkSize(config, "message containing the node name and tags", length, limit);
}

function checkSize(config: PacketSizeConfig, subject: string, bytes: number, limit: number): void {
  if (config.maxPacketBytes === undefined || bytes <= limit) return;
  throw new OperatorError(describeExcess(config, subject, bytes, limit));
}

function describeExcess(
  config: PacketSizeConfig,
  subject: string,
  bytes: number,
  limit: number,
): string {
  return `${subject} exceeds limit of ${limit} bytes (max_packet_size is ${config.maxPacketBytes}); shorten it by ${bytes - limit} bytes`;
}
