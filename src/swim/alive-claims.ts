import { formatAddress, sameAddress, sameBytes } from "../base/address.js";
import type { Bytes, Instant } from "../base/units.js";
import { isIp, noBytes } from "../wire/plain-bytes.js";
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
 * What follows from the claim that a member is alive: whether we believe it, and whether it is a join then.
 */

/**
 * `ignore`: it is old or known. `introduce`: the first that we hear of this member. `accept`: believe it and
 * gossip it on. `inquire`: it puts a member elsewhere, ask there. `rival`: it puts us elsewhere. `refute`: it
 * is about us and wrong.
 */
type AliveVerdict = "ignore" | "introduce" | "accept" | "inquire" | "rival" | "refute";

interface AliveContext extends ClaimContext {
  /**
   * True if it has been gone for so long that an alive claim cannot be one from before: memberlist
   * has forgotten it by then, and so any claim is news.
   */
  readonly lapsed: boolean;
}

/**
 * The most that name and meta of a member may take together: with more, its alive claim would not fit
 * into a packet, and no memberlist could gossip it. Stock agents stay below 512 for the meta alone.
 */
const maxDescription = 1_280;

export function handleAlive(ctx: SwimContext, now: Instant, received: Alive): void {
  const { config, members } = ctx;
  const held = members.get(received.node);
  // The claim that we believed last is no news of a member that is here, whatever its incarnation is by now.
  if (held?.believed === received && !isGone(held)) return;
  const claim = received.port === 0 ? { ...received, port: config.bindPort } : received;
  if (!isSound(claim)) refuseClaim(ctx, claim, "alive claim is unsound");
  else if (config.validateNames === true && nodeNameFault(claim.node) !== undefined) {
    refuseClaim(ctx, claim, "member name is not valid");
  } else weigh(ctx, now, claim);
}

/**
 * False for an alive claim that no real member makes. The newest memberlist looks at the versions
 * alone and at no more than three of them; but every member sends six, and passing on fewer would kill
 * a memberlist 0.2.2. Nor can a member reach an address that is neither IPv4 nor IPv6.
 */
export function isSound({ node, ip, meta, versions }: Alive): boolean {
  const [min = 0, max = 0] = versions;
  if (versions.length !== 6 || min < 1 || max < min || !isIp(ip)) return false;
  return node.length > 0 && node.length + (meta?.length ?? 0) <= maxDescription;
}

/** memberlist state.go, aliveNode; what that calls a conflict is inquired into here. */
export function judgeAlive(claim: Alive, knowledge: AliveContext): AliveVerdict {
  const { known, local, leaving, lapsed } = knowledge;
  if (local && leaving) return "ignore";
  // memberlist makes an entry for incarnation 0 that is dead at once; a peer cannot tell it from none.
  if (known === undefined) return claim.incarnation > 0 ? "introduce" : "ignore";
  if (lapsed) return claim.incarnation > 0 ? "accept" : "ignore";
  if (!sameAddress(known.address, claim)) {
    // The name of a member that left is free; that of a failed one once it is forgotten.
    if (known.state === "left") return "accept";
    return local ? "rival" : "inquire";
  }
  if (local) return judgeAliveAboutUs(claim, known);
  return claim.incarnation > known.incarnation ? "accept" : "ignore";
}

/**
 * A member that crashed and came back begins again at incarnation 1: the same number may then stand
 * for other data, and only a higher one can tell the others.
 */
function judgeAliveAboutUs(claim: Alive, known: SwimMember): AliveVerdict {
  if (claim.incarnation !== known.incarnation) {
    return claim.incarnation < known.incarnation ? "ignore" : "refute";
  }
  const same =
    sameBytes(claim.meta ?? noBytes, known.meta) && sameBytes(claim.versions, known.versions);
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
  const { ip, meta = noBytes, node: name, port } = claim;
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
  const { incarnation, meta = noBytes } = claim;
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
  // In the form that the member gives it now, see Address.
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

/** Before the claim is taken over. */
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

/** Nearly all members have the same six bytes as we have: these are kept once. */
function keepVersions({ local }: SwimContext, versions: Bytes, known: Bytes): Bytes {
  if (sameBytes(versions, known)) return known;
  return sameBytes(versions, local.versions) ? local.versions : versions;
}
