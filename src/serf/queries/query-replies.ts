import type { Address } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { randomIntBelow } from "../../base/random.ts";
import type { Bytes } from "../../base/units.ts";
import { isValidIpLength } from "../../wire/bytes.ts";
import { encodeSerfMessage } from "../../wire/serf-codec.ts";
import { type QueryMessage, queryFlagAck, type RelayMessage } from "../../wire/serf-messages.ts";
import type { SerfBaseContext } from "../base-context.ts";
import type { Membership } from "../membership.ts";
import { findResponseSizeError } from "../packet-size.ts";

/*
 * Sends query acks and responses to the originator, both directly and through any relays that it
 * requested.
 */

export type QueryReplyDeps = SerfBaseContext & { readonly membership: Membership };

/** The fields of a query that are needed to respond to it. */
export type QueryReplyTarget = Pick<
  QueryMessage,
  "ltime" | "id" | "ip" | "port" | "sourceNode" | "relayFactor"
>;

/** The first memberlist protocol version whose members relay responses. */
const relayProtocolVersion = 5;

/** Encodes a query response, or an ack if `flags` includes `queryFlagAck`. */
export function encodeQueryReply(
  ctx: SerfBaseContext,
  query: QueryReplyTarget,
  payload?: Bytes,
  flags = 0,
) {
  const { id, ltime } = query;
  const from = ctx.config.name;
  return encodeSerfMessage({ kind: "query-response", ltime, id, from, flags, payload });
}

/**
 * Sends a response, unless it is too large or `blockingError` is set. Returns an error message if
 * it was not sent.
 */
export function sendQueryResponse(
  ctx: QueryReplyDeps,
  query: QueryReplyTarget,
  payload: Bytes,
  blockingError?: string,
): string | undefined {
  const response = encodeQueryReply(ctx, query, payload);
  const reason = findResponseSizeError(ctx.config, response) ?? blockingError;
  // Serf uses this wording for all queries, not only key queries.
  if (reason !== undefined) return `failed to respond to key query: ${reason}`;
  sendReply(ctx, query, response);
  ctx.counters.responsesSent += 1;
  return undefined;
}

export function sendQueryAck(ctx: QueryReplyDeps, query: QueryReplyTarget): void {
  sendReply(ctx, query, encodeQueryReply(ctx, query, undefined, queryFlagAck));
  ctx.counters.acksSent += 1;
}

/** Forwards a relayed response to its destination. */
export function forwardRelayedReply(ctx: SerfBaseContext, relay: RelayMessage): void {
  sendIfValidAddress(ctx, { ip: relay.destIp, port: relay.destPort }, relay.message);
}

function sendReply(ctx: QueryReplyDeps, query: QueryReplyTarget, message: Bytes): void {
  const { config, log, membership } = ctx;
  const { ip, port, relayFactor, sourceNode } = query;
  if (!sendIfValidAddress(ctx, { ip, port }, message)) return;
  if (relayFactor === 0 || membership.size < relayFactor + 1) return;
  const destination = { destIp: ip, destPort: port, destZone: "", destNode: sourceNode };
  const relay = encodeSerfMessage({ kind: "relay", ...destination, message });
  const sizeError = findResponseSizeError(config, relay);
  if (sizeError !== undefined) {
    log.warn({}, `relayed ${sizeError}`);
    return;
  }
  for (const peer of pickRelays(ctx, relayFactor)) sendIfValidAddress(ctx, peer.address, relay);
}

function pickRelays({ config, membership, random }: QueryReplyDeps, count: number): Member[] {
  const candidates: Member[] = [];
  for (const { member } of membership.records()) {
    const canRelay = member.status === "alive" && member.protocol.max >= relayProtocolVersion;
    if (canRelay && member.name !== config.name) candidates.push(member);
  }
  const picked: Member[] = [];
  while (picked.length < count && candidates.length > 0) {
    const last = candidates.pop() as Member;
    const index = randomIntBelow(random, candidates.length + 1);
    if (index === candidates.length) picked.push(last);
    else picked.push(...candidates.splice(index, 1, last));
  }
  return picked;
}

/** Sends `message` to `to`. Returns false without sending if the address is invalid. */
function sendIfValidAddress({ log, swim }: SerfBaseContext, to: Address, message: Bytes): boolean {
  const valid = isValidIpLength(to.ip) && to.port > 0;
  if (valid) swim.sendUser(to, message);
  else
    log.debug(
      { ip: to.ip.length, port: to.port },
      "dropping query reply with an invalid destination address",
    );
  return valid;
}
