import { formatAddress, sameAddress, sameBytes } from "../base/address.js";
import type { Bytes, Instant } from "../base/units.js";
import { emptyBytes, hasIpLength } from "../wire/plain-bytes.js";
import type { Alive } from "../wire/swim-messages.js";
import type { SwimContext } from "./context.js";
import type { Host } from "./host.js";
import {
  type ClaimContext,
  isGone,
  type KnownMember,
  newRecord,
  nodeNameFault,
  type SwimMember,
} from "./member.js";

/*
 * Handles alive messages: decides whether to apply one, and whether it represents a join or an
 * update.
 */

/**
 * How to handle an alive message.
 *
 * - `ignore`: it is stale or a duplicate.
 * - `introduce`: it is about an unknown member.
 * - `accept`: apply and rebroadcast it.
 * - `inquire`: it changes a member's address, which must be verified first.
 * - `rival`: it associates the local name with another address.
 * - `refute`: it carries wrong data about the local node.
 */
type AliveVerdict = "ignore" | "introduce" | "accept" | "inquire" | "rival" | "refute";

interface AliveContext extends ClaimContext {
  /**
   * Whether the member has been dead or left for longer than `gossipToTheDeadTime`. memberlist has
   * reaped it by then, so any alive message counts as new.
   */
  readonly lapsed: boolean;
}

/**
 * Maximum combined size of a member's name and metadata. A larger alive message would not fit in a
 * packet, so memberlist could not gossip it. Stock agents limit the metadata to 512 bytes.
 */
const maxDescription = 1_280;

export function handleAlive(ctx: SwimContext, now: Instant, received: Alive): void {
  const { config, members } = ctx;
  const held = members.get(received.node);
  // Fast path: a duplicate of the last applied message cannot change an active member, whatever its
  // current incarnation.
  if (held?.believed === received && !isGone(held)) return;
  const claim = received.port === 0 ? { ...received, port: config.bindPort } : received;
  if (!isSound(claim)) refuseClaim(ctx, claim, "alive claim is unsound");
  else if (config.validateNames === true && nodeNameFault(claim.node) !== undefined) {
    refuseClaim(ctx, claim, "member name is not valid");
  } else weigh(ctx, now, claim);
}

/**
 * Returns false for an alive message that no real node would send. The latest memberlist checks
 * only the first three version bytes, but every node sends six and forwarding fewer would crash
 * memberlist 0.2.2. The address must also be IPv4 or IPv6 to be reachable.
 */
export function isSound({ node, ip, meta, versions }: Alive): boolean {
  const [min = 0, max = 0] = versions;
  if (versions.length !== 6 || min < 1 || max < min || !hasIpLength(ip)) return false;
  return node.length > 0 && node.length + (meta?.length ?? 0) <= maxDescription;
}

/**
 * Decides how to handle an alive message (memberlist state.go, aliveNode). Where memberlist reports
 * an address conflict, we verify the address change instead.
 */
export function judgeAlive(claim: Alive, knowledge: AliveContext): AliveVerdict {
  const { known, local, leaving, lapsed } = knowledge;
  if (local && leaving) return "ignore";
  // For incarnation 0, memberlist adds an entry that is already dead, which peers cannot
  // distinguish from no entry.
  if (known === undefined) return claim.incarnation > 0 ? "introduce" : "ignore";
  if (lapsed) return claim.incarnation > 0 ? "accept" : "ignore";
  if (!sameAddress(known.address, claim)) {
    // A name can be reused immediately after a graceful leave. After a failure, it is reserved
    // until the entry expires.
    if (known.state === "left") return "accept";
    return local ? "rival" : "inquire";
  }
  if (local) return judgeAliveAboutUs(claim, known);
  return claim.incarnation > known.incarnation ? "accept" : "ignore";
}

/**
 * Decides how to handle an alive message about the local node. A node restarts at incarnation 1
 * after a crash, so a message with our incarnation may carry stale data. Only a refutation with a
 * higher incarnation can correct that.
 */
function judgeAliveAboutUs(claim: Alive, known: SwimMember): AliveVerdict {
  if (claim.incarnation !== known.incarnation) {
    return claim.incarnation < known.incarnation ? "ignore" : "refute";
  }
  const same =
    sameBytes(claim.meta ?? emptyBytes, known.meta) && sameBytes(claim.versions, known.versions);
  return same ? "ignore" : "refute";
}

function weigh(ctx: SwimContext, now: Instant, claim: Alive): void {
  const { config, host, inquiries, members, self } = ctx;
  self.heedForm(claim, "gossip");
  const known = members.get(claim.node);
  const lapsed =
    known !== undefined &&
    isGone(known) &&
    now - known.changedAt > config.timing.gossipToTheDeadTime;
  const local = claim.node === ctx.local.name;
  switch (judgeAlive(claim, { known, local, leaving: self.leaving, lapsed })) {
    case "ignore":
      return;
    case "introduce":
      if (members.full) refuseClaim(ctx, claim, "member table is full");
      else addNewcomer(ctx, now, claim);
      return;
    case "accept":
      if (known !== undefined) believe(ctx, now, known, claim);
      return;
    case "inquire":
      if (known === undefined || config.inquires === false) return;
      inquiries.inquire(now, known, claim, {
        handleMove: (then, held, newest) => believe(ctx, then, held, newest),
        reconsider: (then, newest) => weigh(ctx, then, newest),
      });
      return;
    case "rival":
      self.meetRival(now, { ...claim, state: "alive" }, "gossip");
      return;
    case "refute":
      host.log.warn(
        { incarnation: claim.incarnation },
        `Refuting an alive message for '${claim.node}' (${formatAddress(claim)})`,
      );
      self.refute(claim.incarnation);
      return;
  }
}

function refuseClaim(ctx: SwimContext, claim: Alive, why: string): void {
  ctx.counters.claimsRefused += 1;
  ctx.host.log.debug({ member: claim.node }, why);
}

function addNewcomer(ctx: SwimContext, now: Instant, claim: Alive): void {
  const { local, members, surge } = ctx;
  const { ip, meta = emptyBytes, node: name, port } = claim;
  surge?.noteArrival(now);
  const versions = keepVersions(ctx, claim.versions, local.versions);
  const record = newRecord(now, { name, address: { ip, port }, meta, versions });
  members.add(record);
  believe(ctx, now, record, claim, true);
}

function believe(
  ctx: SwimContext,
  now: Instant,
  held: KnownMember,
  claim: Alive,
  isNew = false,
): void {
  const { counters, delegate, host, members, neighbours, sender } = ctx;
  const known = members.own(held);
  const { incarnation, meta = emptyBytes } = claim;
  counters.aliveClaims += 1;
  const joined = isGone(known);
  const refuted = known.state === "suspect";
  const updated = !sameBytes(known.meta, meta);
  const moved = !sameAddress(known.address, claim);
  sender.spread(claim, claim.node);
  if (host.observe !== undefined) observe(host, now, known, claim, isNew);
  if (moved) {
    const [before, after] = [known.address, claim].map(formatAddress);
    host.log.info({ incarnation }, `Member ${known.name} moved from ${before} to ${after}`);
  }
  // Adopt the IP encoding that the member now advertises (see `Address`).
  if (moved || !sameBytes(known.address.ip, claim.ip)) {
    known.address = { ip: claim.ip, port: claim.port };
  }
  if (updated) known.meta = meta;
  members.setVersions(known, keepVersions(ctx, claim.versions, known.versions));
  known.incarnation = incarnation;
  known.suspicion = undefined;
  known.believed = claim;
  members.setState(known, "alive", now);
  host.log.debug({ member: known.name, incarnation }, "member is alive");
  if (joined || moved) neighbours.arrive(known);
  if (joined) delegate.membership.handleJoin(now, known);
  else if (updated || moved) delegate.membership.handleUpdate(now, known);
  if (refuted) host.noteSuspicion?.();
}

/**
 * Reports the effect of an alive message to the observer. Must be called before the message is
 * applied.
 */
function observe(host: Host, now: Instant, known: SwimMember, claim: Alive, isNew: boolean): void {
  const { address, changedAt, name: node, state } = known;
  const { incarnation } = claim;
  if (state === "suspect") {
    const after = now - changedAt;
    host.observe?.({ kind: "cleared", node, why: "refuted", incarnation, after });
  }
  const to = formatAddress(claim);
  const from = sameAddress(address, claim) ? undefined : formatAddress(address);
  if (!isGone(known)) {
    if (from !== undefined) host.observe?.({ kind: "moved", node, from, to, incarnation });
    return;
  }
  const before = state === "left" ? "left" : "failed";
  host.observe?.({
    kind: "appeared",
    node,
    address: to,
    ...(!isNew && { before }),
    ...(from !== undefined && { from }),
    incarnation,
  });
}

/**
 * Reuses an existing equal array, because nearly all members have the same six version bytes as the
 * local node.
 */
function keepVersions({ local }: SwimContext, versions: Bytes, known: Bytes): Bytes {
  if (sameBytes(versions, known)) return known;
  return sameBytes(versions, local.versions) ? local.versions : versions;
}
