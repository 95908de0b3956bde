import { bytesEqual, formatAddress, isSameAddress } from "../base/cluster/address.ts";
import type { Bytes, Instant } from "../base/units.ts";
import { emptyBytes, isValidIpLength } from "../wire/bytes.ts";
import type { AliveMessage } from "../wire/swim-messages.ts";
import type { SwimContext } from "./context.ts";
import type { SwimHost } from "./host.ts";
import {
  createMemberRecord,
  endSuspicion,
  isDeadOrLeft,
  type MembershipUpdateContext,
  type ReadonlyMemberRecord,
  type SwimMember,
  validateNodeName,
} from "./members/member.ts";

/*
 * Handles alive messages: decides whether to apply one, and whether it represents a join or an
 * update.
 */

/**
 * How to handle an alive message.
 *
 * - `ignore`: it is stale or a duplicate.
 * - `add`: it is about an unknown member.
 * - `accept`: apply and rebroadcast it.
 * - `verify`: it changes a member's address, which must be verified first.
 * - `conflict`: it associates the local name with another address.
 * - `refute`: it carries wrong data about the local node.
 */
type AliveVerdict = "ignore" | "add" | "accept" | "verify" | "conflict" | "refute";

interface AliveContext extends MembershipUpdateContext {
  /**
   * Whether the member has been dead or left for longer than `gossipToTheDeadTime`. memberlist
   * would have reaped it by then, so an alive message of any incarnation may announce a restart.
   */
  readonly expired: boolean;
}

/**
 * Maximum combined size of a member's name and metadata. A larger alive message would not fit in a
 * packet, so memberlist could not gossip it. Stock agents limit the metadata to 512 bytes.
 */
const maxNameAndMetaBytes = 1_280;

export function handleAlive(ctx: SwimContext, now: Instant, received: AliveMessage): void {
  const { config, members } = ctx;
  const existing = members.get(received.node);
  // Fast path: a duplicate of the last applied message cannot change an active member, whatever its
  // current incarnation.
  if (existing?.lastAlive === received && !isDeadOrLeft(existing)) return;
  const alive = received.port === 0 ? { ...received, port: config.bindPort } : received;
  if (!isValidAliveMessage(alive)) rejectAlive(ctx, alive, "invalid alive message");
  else if (config.validateNames === true && validateNodeName(alive.node) !== undefined) {
    rejectAlive(ctx, alive, "invalid member name");
  } else dispatchAlive(ctx, now, alive);
}

/**
 * Returns false for an alive message that no real node would send. It must have an IPv4 or IPv6
 * address and must not have a truncated version vector. The latest memberlist checks only the first
 * three version bytes, but every node sends six, and forwarding fewer would crash memberlist 0.2.2.
 */
export function isValidAliveMessage({ node, ip, meta, versions }: AliveMessage): boolean {
  const [min = 0, max = 0] = versions;
  if (versions.length !== 6 || min < 1 || max < min || !isValidIpLength(ip)) return false;
  return node.length > 0 && node.length + (meta?.length ?? 0) <= maxNameAndMetaBytes;
}

/**
 * Decides how to handle an alive message (memberlist state.go, aliveNode). Where memberlist reports
 * an address conflict, we verify the address change instead.
 */
export function evaluateAliveMessage(alive: AliveMessage, context: AliveContext): AliveVerdict {
  const { member, local, leaving, expired } = context;
  if (local && leaving) return "ignore";
  // Ignore an unknown member at incarnation 0. memberlist adds an entry that is already dead, which
  // to its peers is the same as adding none.
  if (member === undefined) return alive.incarnation > 0 ? "add" : "ignore";
  if (expired) return alive.incarnation > 0 ? "accept" : "ignore";
  if (!isSameAddress(member.address, alive)) {
    // A name can be reused immediately after a graceful leave. After a failure, it is reserved
    // until the entry expires.
    if (member.state === "left") return "accept";
    return local ? "conflict" : "verify";
  }
  if (local) return evaluateLocalAliveMessage(alive, member);
  return alive.incarnation > member.incarnation ? "accept" : "ignore";
}

/**
 * Decides how to handle an alive message about the local node. A node restarts at incarnation 1
 * after a crash, so a message with our incarnation may carry stale data. Only a refutation with a
 * higher incarnation can correct that.
 */
function evaluateLocalAliveMessage(alive: AliveMessage, member: SwimMember): AliveVerdict {
  if (alive.incarnation !== member.incarnation) {
    return alive.incarnation < member.incarnation ? "ignore" : "refute";
  }
  const same =
    bytesEqual(alive.meta ?? emptyBytes, member.meta) &&
    bytesEqual(alive.versions, member.versions);
  return same ? "ignore" : "refute";
}

/** `hasResponded` is true if the member has just acked a ping at the address in the message. */
function dispatchAlive(
  ctx: SwimContext,
  now: Instant,
  alive: AliveMessage,
  hasResponded = false,
): void {
  const { config, host, addressVerifier, members, rejoinVerifier, self } = ctx;
  self.adoptIpEncoding(alive, "gossip");
  const member = members.get(alive.node);
  const expired =
    member !== undefined &&
    isDeadOrLeft(member) &&
    now - member.changedAt > config.timing.gossipToTheDeadTime;
  const local = alive.node === ctx.local.name;
  const verdict = evaluateAliveMessage(alive, { member, local, leaving: self.leaving, expired });
  const isApplicable = verdict === "add" || verdict === "accept";
  if (isApplicable && !hasResponded && needsRejoinVerification(ctx, alive, { member, expired })) {
    rejoinVerifier.verify(now, alive, (time, latest) => dispatchAlive(ctx, time, latest, true));
    return;
  }
  switch (verdict) {
    case "ignore":
      return;
    case "add":
      if (members.isFull) rejectAlive(ctx, alive, "member table is full");
      else addNewMember(ctx, now, alive);
      return;
    case "accept":
      if (member !== undefined) applyAlive(ctx, now, member, alive);
      return;
    case "verify":
      if (member === undefined || config.verifyAddressChanges === false) return;
      addressVerifier.verify(now, member, alive, {
        handleMove: (time, existing, latest) => applyAlive(ctx, time, existing, latest),
        reevaluate: (time, latest) => dispatchAlive(ctx, time, latest),
      });
      return;
    case "conflict":
      self.reportNameConflict(now, { ...alive, state: "alive" }, "gossip");
      return;
    case "refute":
      host.log.warn(
        { incarnation: alive.incarnation },
        `Refuting an alive message for '${alive.node}' (${formatAddress(alive)})`,
      );
      self.refute(alive.incarnation);
      return;
  }
}

/** Returns true if the message is about a member that departed long ago, and may predate that. */
function needsRejoinVerification(
  { config, delegate }: SwimContext,
  alive: AliveMessage,
  { expired, member }: Pick<AliveContext, "expired" | "member">,
): boolean {
  if (config.verifyRejoins === false) return false;
  // The incarnation of a reaped member is no longer known.
  if (member === undefined) return delegate.hasDeparted?.(alive.node) === true;
  return expired && alive.incarnation <= member.incarnation;
}

function rejectAlive(ctx: SwimContext, alive: AliveMessage, reason: string): void {
  ctx.counters.claimsRefused += 1;
  ctx.host.log.debug({ member: alive.node }, reason);
}

function addNewMember(ctx: SwimContext, now: Instant, alive: AliveMessage): void {
  const { local, members, joinStormSync } = ctx;
  const { ip, meta = emptyBytes, node: name, port } = alive;
  joinStormSync?.recordJoin(now);
  const versions = internVersions(ctx, alive.versions, local.versions);
  const record = createMemberRecord(now, { name, address: { ip, port }, meta, versions });
  members.add(record);
  applyAlive(ctx, now, record, alive, true);
}

function applyAlive(
  ctx: SwimContext,
  now: Instant,
  existing: ReadonlyMemberRecord,
  alive: AliveMessage,
  isNew = false,
): void {
  const { counters, delegate, host, members, neighbours, sender } = ctx;
  const member = members.getMutable(existing);
  const { incarnation, meta = emptyBytes } = alive;
  counters.aliveClaims += 1;
  const joined = isDeadOrLeft(member);
  const refuted = member.state === "suspect";
  const updated = !bytesEqual(member.meta, meta);
  const moved = !isSameAddress(member.address, alive);
  sender.broadcast(alive, alive.node);
  if (host.observe !== undefined) observeAlive(host, now, member, alive, isNew);
  if (moved) {
    const [before, after] = [member.address, alive].map(formatAddress);
    host.log.info({ incarnation }, `Member ${member.name} moved from ${before} to ${after}`);
  }
  // Adopt the IP encoding that the member now advertises (see `Address`).
  if (moved || !bytesEqual(member.address.ip, alive.ip)) {
    member.address = { ip: alive.ip, port: alive.port };
  }
  if (updated) member.meta = meta;
  members.setVersions(member, internVersions(ctx, alive.versions, member.versions));
  member.incarnation = incarnation;
  endSuspicion(member);
  member.lastAlive = alive;
  members.setState(member, "alive", now);
  host.log.debug({ member: member.name, incarnation }, "member is alive");
  if (joined || moved) neighbours.add(member);
  if (joined) delegate.membership.handleJoin(now, member);
  else if (updated || moved) delegate.membership.handleUpdate(now, member);
  if (refuted) host.onSuspicionChange?.();
}

/**
 * Reports the effect of an alive message to the observer. Must be called before the message is
 * applied.
 */
function observeAlive(
  host: SwimHost,
  now: Instant,
  member: SwimMember,
  alive: AliveMessage,
  isNew: boolean,
): void {
  const { address, changedAt, name: node, state } = member;
  const { incarnation } = alive;
  if (state === "suspect") {
    const duration = now - changedAt;
    host.observe?.({ kind: "cleared", node, why: "refuted", incarnation, after: duration });
  }
  const to = formatAddress(alive);
  const from = isSameAddress(address, alive) ? undefined : formatAddress(address);
  if (!isDeadOrLeft(member)) {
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
function internVersions({ local }: SwimContext, versions: Bytes, current: Bytes): Bytes {
  if (bytesEqual(versions, current)) return current;
  return bytesEqual(versions, local.versions) ? local.versions : versions;
}
