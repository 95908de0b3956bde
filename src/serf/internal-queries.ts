import { type Address, sameAddress } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { type Member, memberStatuses } from "../base/member.js";
import type { Bytes, Instant } from "../base/units.js";
import { probeNameAtAll } from "../swim/asking.js";
import { emptyBytes } from "../wire/plain-bytes.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { ConflictMember, QueryMessage } from "../wire/serf-messages.js";
import { decodeText } from "../wire/text.js";
import { changeKeys, keyChanges, listKeys } from "./key-answers.js";
import { encodeReply, type ReplyParts, sendResponse } from "./query-replies.js";

/** Prefix of Serf's internal queries, which are never delivered to handlers. */
const internalPrefix = "_serf_";

/**
 * Maximum number of concurrent address verifications. Further conflict queries are answered from
 * the member list.
 */
const maxLooks = 16;

export function isInternal(name: string): boolean {
  return name.startsWith(internalPrefix);
}

/**
 * Throws {@link OperatorError} if a user query has a reserved internal name. A ping without a
 * payload is allowed.
 */
export function refuseInternal({ name, payload }: Pick<QueryMessage, "name" | "payload">): void {
  if (!isInternal(name)) return;
  const isPing = name === `${internalPrefix}ping`;
  // Serf 0.9.4 treats an empty payload as no payload.
  if (isPing && (payload === undefined || payload.length === 0)) return;
  throw new OperatorError(`Queries cannot contain the '${internalPrefix}' prefix`);
}

/** Responds to Serf's internal queries. */
export class InternalQueries {
  readonly #ctx: ReplyParts;
  #looks = 0;

  constructor(ctx: ReplyParts) {
    this.#ctx = ctx;
  }

  /** Handles an internal query. A ping needs no response beyond its ack. */
  answer(now: Instant, query: QueryMessage): void {
    const ctx = this.#ctx;
    const { config, log } = ctx;
    const respond = (answer: Bytes | undefined): void => {
      const reason = answer && sendResponse(ctx, query, answer);
      if (reason) log.error({ query: query.name, reason }, "failed to answer internal query");
    };
    const fits = (answer: Bytes): boolean =>
      encodeReply(ctx, query, answer).length <= config.queryResponseSizeLimit;
    const name = query.name.slice(internalPrefix.length);
    const change = keyChanges.find((one) => name === `${one}-key`);
    if (change !== undefined) respond(changeKeys(ctx, change, query.payload));
    else if (name === "list-keys") respond(listKeys(ctx, fits));
    else if (name === "conflict") this.look(now, query, (at) => respond(this.#placeOf(query, at)));
    else if (name !== "ping") log.debug({ query: query.name }, "internal query left to others");
  }

  /**
   * Verifies a member's address before we respond to its conflict query. The sender may be a stock
   * agent that was killed and restarted elsewhere, and it shuts down if the responses name its old
   * address. If the old address is unresponsive and the new one responds, `done` receives the new
   * address. Otherwise it receives undefined and the recorded address stands.
   */
  look(now: Instant, query: QueryMessage, answer: (claimedAt: Address | undefined) => void): void {
    const { config, membership, swim } = this.#ctx;
    const name = decodeText(query.payload ?? emptyBytes);
    const claimedAt = { ip: query.ip, port: query.port };
    const held = membership.get(name);
    const isClaimant = query.sourceNode === name && name !== config.name;
    const isFree = config.verifyAddressChanges !== false && this.#looks < maxLooks;
    if (!isClaimant || !isFree || held === undefined || sameAddress(held.address, claimedAt)) {
      answer(undefined);
      return;
    }
    this.#looks += 1;
    const places = [held.address, claimedAt];
    probeNameAtAll(swim.nameProbe, now, name, places, (then, [isHeldThere, isClaimedThere]) => {
      this.#looks -= 1;
      const isRight = isClaimedThere && !isHeldThere;
      // We may not have received its alive message yet.
      if (isRight) swim.pushPull(then, claimedAt);
      answer(isRight ? claimedAt : undefined);
    });
  }

  /**
   * Encodes the response to a conflict query. A node does not respond to a query about its own
   * name.
   */
  #placeOf(query: QueryMessage, claimedAt: Address | undefined): Bytes | undefined {
    const { config, log, membership } = this.#ctx;
    const name = decodeText(query.payload ?? emptyBytes);
    if (name === config.name) return undefined;
    log.debug({}, `Got conflict resolution query for '${name}'`);
    const held = membership.get(name);
    const member = held && conflictMember(held, claimedAt ?? held.address);
    return encodeSerfMessage({ kind: "conflict-response", member });
  }
}

function conflictMember(member: Member, { ip, port }: Address): ConflictMember {
  return {
    name: member.name,
    ip,
    port,
    tags: member.tags,
    // `memberStatuses` is ordered by wire value.
    status: memberStatuses.indexOf(member.status),
    protocolMin: member.protocol.min,
    protocolMax: member.protocol.max,
    protocolCur: member.protocol.current,
    delegateMin: member.delegate.min,
    delegateMax: member.delegate.max,
    delegateCur: member.delegate.current,
  };
}
