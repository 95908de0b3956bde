import { type Address, sameAddress } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { type Member, memberStatuses } from "../base/member.js";
import type { Bytes, Instant } from "../base/units.js";
import { askAtEach } from "../swim/asking.js";
import { noBytes } from "../wire/plain-bytes.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { ConflictMember, QueryMessage } from "../wire/serf-messages.js";
import { decodeText } from "../wire/text.js";
import { changeKeys, keyChanges, listKeys } from "./key-answers.js";
import { encodeReply, type ReplyParts, sendResponse } from "./query-replies.js";

/** Names that begin so belong to Serf itself; such queries are never delivered. */
const internalPrefix = "_serf_";

/** Looks at one time; any further claimant is answered with what we hold. */
const maxLooks = 16;

export function isInternal(name: string): boolean {
  return name.startsWith(internalPrefix);
}

/**
 * Throws {@link OperatorError} if an operator asks what only members ask each other; a ping without
 * payload is allowed.
 */
export function refuseInternal({ name, payload }: Pick<QueryMessage, "name" | "payload">): void {
  if (!isInternal(name)) return;
  const isPing = name === `${internalPrefix}ping`;
  // Serf 0.9.4 reads an empty payload as none.
  if (isPing && (payload === undefined || payload.length === 0)) return;
  throw new OperatorError(`Queries cannot contain the '${internalPrefix}' prefix`);
}

/** Answers Serf's own queries. */
export class InternalQueries {
  readonly #ctx: ReplyParts;
  #looks = 0;

  constructor(ctx: ReplyParts) {
    this.#ctx = ctx;
  }

  /** Of a ping, the ack is all that is asked for. */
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
   * A claimant that asks the members where they hold its name may be a stock agent that was killed and
   * has returned elsewhere: if they answer with what they hold, it ends itself. So we look before we
   * answer. If no member answers where we hold it, and the claimant answers by the name, it is right.
   * Then `answer` is called with where it is; with undefined if what we hold stands.
   */
  look(now: Instant, query: QueryMessage, answer: (claimedAt: Address | undefined) => void): void {
    const { config, membership, swim } = this.#ctx;
    const name = decodeText(query.payload ?? noBytes);
    const claimedAt = { ip: query.ip, port: query.port };
    const held = membership.get(name);
    const isClaimant = query.sourceNode === name && name !== config.name;
    const isFree = config.inquires !== false && this.#looks < maxLooks;
    if (!isClaimant || !isFree || held === undefined || sameAddress(held.address, claimedAt)) {
      answer(undefined);
      return;
    }
    this.#looks += 1;
    const places = [held.address, claimedAt];
    askAtEach(swim.asking, now, name, places, (then, [isHeldThere, isClaimedThere]) => {
      this.#looks -= 1;
      const isRight = isClaimedThere && !isHeldThere;
      // We may not have heard yet what it says of itself.
      if (isRight) swim.exchange(then, claimedAt);
      answer(isRight ? claimedAt : undefined);
    });
  }

  /** Where we believe the member to be whose name two claim; those two do not answer. */
  #placeOf(query: QueryMessage, claimedAt: Address | undefined): Bytes | undefined {
    const { config, log, membership } = this.#ctx;
    const name = decodeText(query.payload ?? noBytes);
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
    // They are listed in the order of their numbers on the wire.
    status: memberStatuses.indexOf(member.status),
    protocolMin: member.protocol.min,
    protocolMax: member.protocol.max,
    protocolCur: member.protocol.current,
    delegateMin: member.delegate.min,
    delegateMax: member.delegate.max,
    delegateCur: member.delegate.current,
  };
}
