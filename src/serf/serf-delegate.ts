import { type Address, formatAddress } from "../base/cluster/address.ts";
import { estimateRttNanos } from "../base/cluster/coordinate-distance.ts";
import type { Bytes, Instant, Millis } from "../base/units.ts";
import type { LocalNameConflict, SwimDelegate } from "../swim/host.ts";
import type { SwimMember } from "../swim/members/member.ts";
import { DecodeError, tryDecode } from "../wire/errors.ts";
import { internBytes } from "../wire/intern.ts";
import { maxSerfMessageBytes } from "../wire/limits.ts";
import { decodeAckPayload, decodeSerfMessage, encodeAckPayload } from "../wire/serf-codec.ts";
import type { SerfMessage } from "../wire/serf-messages.ts";
import type { BroadcastKind, BroadcastQueues } from "./broadcast-queues.ts";
import type { SerfContext } from "./context.ts";
import { EarlyReconnector } from "./extensions/early-reconnector.ts";
import { NameReclaimer } from "./extensions/name-reclaimer.ts";
import { handleLeaveIntent } from "./join-leave.ts";
import type { Membership } from "./membership.ts";
import { encodeLocalState, mergeRemoteState } from "./merge.ts";
import { forwardRelayedReply } from "./queries/query-replies.ts";
import { encodeLocalTags } from "./tags.ts";

/**
 * Serf's implementation of the SWIM delegate. It dispatches each message to the component that
 * handles it.
 */
export class SerfDelegate implements SwimDelegate {
  readonly membership: Membership;
  readonly broadcasts: BroadcastQueues;
  readonly #ctx: SerfContext;
  readonly #reclaimer: NameReclaimer;
  readonly #reconnector: EarlyReconnector;

  constructor(ctx: SerfContext) {
    this.membership = ctx.membership;
    this.broadcasts = ctx.broadcasts;
    this.#ctx = ctx;
    this.#reclaimer = new NameReclaimer(ctx);
    this.#reconnector = new EarlyReconnector(ctx);
  }

  meta(): Bytes {
    const { config, localState } = this.#ctx;
    return encodeLocalTags(localState.tags, config.delegateVersion);
  }

  ackPayload(): Bytes | undefined {
    const { config, coordinates } = this.#ctx;
    return config.coordinates ? encodeAckPayload(coordinates.coordinate) : undefined;
  }

  handleRoundTrip(member: SwimMember, rtt: Millis, payload: Bytes | undefined): void {
    const { config, coordinates, membership, meter } = this.#ctx;
    if (!config.coordinates || payload === undefined) return;
    if (membership.get(member.name) === undefined) return;
    const coordinate = this.#decode(payload, decodeAckPayload);
    if (coordinate === undefined) return;
    const before = coordinates.coordinate;
    coordinates.update(member.name, coordinate, rtt);
    const after = coordinates.coordinate;
    if (after === before) return;
    meter.sample("serf.coordinate.adjustment-ms", estimateRttNanos(before, after) / 1e6);
  }

  handleUserMessage(now: Instant, payload: Bytes): boolean {
    const { broadcasts, counters, log, meter } = this.#ctx;
    counters.messagesReceived += 1;
    meter.sample("serf.msgs.received", payload.length);
    if (payload.length > maxSerfMessageBytes) {
      counters.undecodable += 1;
      log.debug(
        { type: payload[0], bytes: payload.length },
        "dropping Serf message that exceeds the size limit",
      );
      return false;
    }
    const message = this.#decode(payload, decodeSerfMessage);
    if (message === undefined) return false;
    const kind = this.#dispatch(now, message);
    // Rebroadcast the original bytes, so that fields unknown to this version still reach newer
    // members.
    if (kind !== undefined) broadcasts.rebroadcast(kind, internBytes(payload, 0, payload.length));
    // Behind NAT, the responses to our own queries arrive from a non-local address.
    return message.kind !== "query-response" || message.from !== this.#ctx.config.name;
  }

  /**
   * Sorts by Lamport time, because a sender packs its longest and newest broadcasts first. Serf gets
   * a similar order by working off its receive queue from the end (memberlist net.go, getNextMessage).
   */
  sortUserMessages<Message extends { readonly payload: Bytes }>(
    messages: readonly Message[],
  ): readonly Message[] {
    if (messages.length < 2) return messages;
    const timed = messages.map((message) => ({ message, ltime: readLamportTime(message.payload) }));
    return timed.sort((a, b) => a.ltime - b.ltime).map(({ message }) => message);
  }

  hasDeparted(name: string): boolean {
    return this.membership.failed.has(name) || this.membership.left.has(name);
  }

  localState(): Bytes {
    return encodeLocalState(this.#ctx);
  }

  mergeRemoteState(now: Instant, state: Bytes, join: boolean, isLocalJoin: boolean): void {
    const { log, stateCodec } = this.#ctx;
    const remote = this.#decode(state, stateCodec.decode);
    if (remote === undefined) return;
    if (remote.kind !== "push-pull") {
      log.error({ kind: remote.kind }, "unexpected message type in remote state");
      return;
    }
    mergeRemoteState(this.#ctx, now, remote, join && isLocalJoin);
  }

  /**
   * Logs a name conflict between two remote nodes. Conflicts over the local name go to {@link
   * NameConflictResolver}.
   */
  handleConflict({ address, name }: SwimMember, claimed: Address): void {
    const { counters, log } = this.#ctx;
    const [existingAddress, claimedAddress] = [address, claimed].map(formatAddress);
    counters.conflicts += 1;
    log.warn(
      {},
      `Name conflict for '${name}' both ${existingAddress} and ${claimedAddress} are claiming`,
    );
  }

  handleLostContact(now: Instant, { name }: SwimMember, isLocalVerdict: boolean): void {
    this.#reconnector.start(now, name, isLocalVerdict);
  }

  handleLocalNameConflict(now: Instant, conflict: LocalNameConflict): void {
    this.#reclaimer.handleConflict(now, conflict);
  }

  /**
   * Handles a message. Returns the queue in which to rebroadcast it, or undefined if it should not
   * be rebroadcast.
   */
  #dispatch(now: Instant, message: SerfMessage): BroadcastKind | undefined {
    const { inbox, log, membership, queries, userEvents } = this.#ctx;
    switch (message.kind) {
      case "leave":
        if (!handleLeaveIntent(this.#ctx, now, message)) return undefined;
        if (message.reconnect === true) this.#reconnector.startAfterLeave(now, message.node);
        return "intent";
      case "join":
        return membership.handleJoinIntent(now, message) ? "intent" : undefined;
      case "user-event":
        userEvents.cutoff.recordGossip(message.ltime);
        return userEvents.handle(now, message) ? "event" : undefined;
      case "query":
        return inbox.handle(now, message) ? "query" : undefined;
      case "relay":
        forwardRelayedReply(this.#ctx, message);
        return undefined;
      case "query-response":
        queries.handleReply(now, message);
        return undefined;
      case "push-pull":
      case "conflict-response":
      case "key-request":
      case "key-response":
        log.warn({ kind: message.kind }, "received message of unexpected type");
        return undefined;
    }
  }

  /** Decodes `bytes`. If they are invalid, counts and logs the error and returns undefined. */
  #decode<Value>(bytes: Bytes, decode: (bytes: Bytes) => Value): Value | undefined {
    const decoded = tryDecode(decode, bytes);
    if (!(decoded instanceof DecodeError)) return decoded;
    const { counters, log } = this.#ctx;
    counters.undecodable += 1;
    const level = decoded.reason === "type" ? "warn" : "debug";
    log[level](
      { type: bytes[0], reason: decoded.message },
      "dropping message that could not be decoded",
    );
    return undefined;
  }
}

/** Returns 0 for a message that has no time or is invalid. The error is counted when it is handled. */
function readLamportTime(payload: Bytes): number {
  const message = tryDecode(decodeSerfMessage, payload);
  return "ltime" in message ? message.ltime : 0;
}
