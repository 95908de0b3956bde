import type { Instant } from "../base/units.js";
import type { Dead, Suspect } from "../wire/swim-messages.js";
import type { SwimContext } from "./context.js";
import { silentProbeIntervals } from "./isolation.js";
import {
  type ClaimContext,
  isGone,
  type KnownMember,
  type MemberRecord,
  type SwimMember,
} from "./member.js";
import type { Gone } from "./observation.js";
import { minSuspicion } from "./scaling.js";
import { Suspicion, type SuspicionBounds } from "./suspicion.js";

/* Handles suspect and dead messages, and declares a suspect dead when its suspicion times out. */

/**
 * How to handle a dead message. `ignore`: it is stale or a duplicate. `accept`: apply and
 * rebroadcast it. `refute`: it wrongly declares the local node dead.
 */
type DeadVerdict = "ignore" | "accept" | "refute";

/**
 * How to handle a suspect message. `confirm` means that it is a further vote for an active
 * suspicion.
 */
type SuspectVerdict = DeadVerdict | "confirm";

/**
 * The origin of a suspicion. `claim`: a suspect message or a failed probe. `exchange`: a push/pull,
 * which does not identify the accuser. `isolation`: a local probe that failed while no packets were
 * arriving.
 */
type SuspicionSource = "claim" | "exchange" | "isolation";

/** Decides how to handle a suspect message (memberlist state.go, suspectNode). */
export function judgeSuspect(claim: Suspect, { known, local }: ClaimContext): SuspectVerdict {
  if (known === undefined || claim.incarnation < known.incarnation) return "ignore";
  if (known.state === "suspect") return "confirm";
  if (isGone(known)) return "ignore";
  return local ? "refute" : "accept";
}

/**
 * Decides how to handle a dead message (memberlist state.go, deadNode). {@link deadMessageState}
 * distinguishes a failure from a graceful leave.
 */
export function judgeDead(claim: Dead, { known, local, leaving }: ClaimContext): DeadVerdict {
  if (known === undefined || claim.incarnation < known.incarnation) return "ignore";
  if (isGone(known)) return "ignore";
  return local && !leaving ? "refute" : "accept";
}

/**
 * Returns the state that a dead message implies. A node that declares itself dead has left
 * gracefully.
 */
export function stateAfter(claim: Dead): "dead" | "left" {
  return claim.from === claim.node ? "left" : "dead";
}

/** Creates a suspect message about `node`, with the local node as the accuser. */
export function suspectClaim({ local }: SwimContext, node: string, incarnation: number): Suspect {
  return { kind: "suspect", node, incarnation, from: local.name };
}

/**
 * Creates a dead message from the local node. If it is about the local node, it announces a
 * graceful leave.
 */
export function deadClaim({ local }: SwimContext, { incarnation, name }: SwimMember): Dead {
  return { kind: "dead", node: name, incarnation, from: local.name };
}

export function handleSuspect(
  ctx: SwimContext,
  now: Instant,
  claim: Suspect,
  source: SuspicionSource = "claim",
): void {
  const known = ctx.members.get(claim.node);
  if (known === undefined) return;
  const verdict = judgeSuspect(claim, claimContext(ctx, known));
  if (verdict === "accept") beginSuspicion(ctx, now, ctx.members.own(known), claim, source);
  else if (verdict === "confirm") confirm(ctx, now, known, claim);
  else if (verdict === "refute") refute(ctx, claim, source === "exchange");
}

/**
 * Handles a dead message. If the message is accepted, `onFinished` is passed to {@link
 * Sender.broadcast}.
 */
export function handleDead(
  ctx: SwimContext,
  now: Instant,
  claim: Dead,
  why: Gone["why"] = "told",
  finished?: () => void,
): void {
  const { counters, delegate, host, isolation, members, neighbours, sender } = ctx;
  const { from, incarnation, node } = claim;
  const held = members.get(node);
  if (held === undefined) return;
  const verdict = judgeDead(claim, claimContext(ctx, held));
  if (verdict === "refute") refute(ctx, claim, false);
  if (verdict !== "accept") return;
  const known = members.own(held);
  counters.deadClaims += 1;
  const isPrivate = why === "timeout" && isSilent(ctx, now);
  if (isPrivate) isolation.noteVerdict(now, known);
  else sender.spread(claim, claim.node, finished);
  const confirmations = known.suspicion?.agreeing ?? 0;
  const departure = stateAfter(claim);
  known.incarnation = incarnation;
  known.suspicion = undefined;
  members.setState(known, departure, now);
  neighbours.depart(known);
  host.log.debug({ member: known.name, incarnation, from }, `member is ${known.state}`);
  const state = departure === "dead" ? "failed" : departure;
  host.observe?.({ kind: "gone", node, state, by: from, why, incarnation, confirmations });
  delegate.membership.handleLeave(now, known);
}

/**
 * Called when a peer is heard from. Withdraws the suspicions that were raised only because the
 * local node was isolated.
 */
export function handleSound({ host, isolation, members }: SwimContext, now: Instant): void {
  for (const name of isolation.end(now)) {
    const held = members.get(name);
    if (held?.suspicion?.unheard !== true) continue;
    const known = members.own(held);
    const after = now - known.changedAt;
    known.suspicion = undefined;
    members.setState(known, "alive", now);
    host.log.debug({ member: name }, "member is suspected no longer, we heard nobody at all");
    const { incarnation } = known;
    host.observe?.({ kind: "cleared", node: name, why: "we were cut off", incarnation, after });
  }
}

/**
 * Declares a suspect dead, either because the suspicion timed out or because its host refuses
 * connections (see {@link RefusalDetector}).
 */
export function declareDead(
  ctx: SwimContext,
  now: Instant,
  known: KnownMember,
  why: "timeout" | "refused",
): void {
  const confirmations = known.suspicion?.confirmations;
  const reason = why === "timeout" ? "suspect timeout reached" : "connection refused";
  ctx.host.log.info(
    { member: known.name, confirmations },
    `Marking ${known.name} as failed, ${reason} (${confirmations} peer confirmations)`,
  );
  handleDead(ctx, now, deadClaim(ctx, known), why);
}

/**
 * Returns true if the isolation check is enabled and nothing has been received for
 * `silentProbeIntervals` probe intervals.
 */
function isSilent({ config, isolation }: SwimContext, now: Instant): boolean {
  const since = now - silentProbeIntervals * config.timing.probeInterval;
  return config.isolation === true && isolation.silentSince(since);
}

function claimContext({ local, self }: SwimContext, known: KnownMember): ClaimContext {
  return { known, local: known.name === local.name, leaving: self.leaving };
}

function refute({ host, self }: SwimContext, claim: Suspect | Dead, exchanged: boolean): void {
  const { from, incarnation, kind, node } = claim;
  host.log.warn({ from, incarnation }, `Refuting a ${kind} message (from: ${from})`);
  const accusation = { node, by: from, of: kind, incarnation };
  host.observe?.({ kind: "accused", ...accusation, ...(exchanged && { exchanged }) });
  self.refute(incarnation);
}

function beginSuspicion(
  ctx: SwimContext,
  now: Instant,
  known: MemberRecord,
  claim: Suspect,
  source: SuspicionSource,
): void {
  const { counters, host, isolation, members, sender } = ctx;
  const unheard = source === "isolation";
  const exchanged = source === "exchange";
  const { from, incarnation } = claim;
  counters.suspectClaims += 1;
  if (unheard) isolation.noteSuspect(known.name);
  else sender.spread(claim, claim.node);
  known.incarnation = incarnation;
  members.setState(known, "suspect", now);
  host.log.debug({ member: known.name, incarnation, from }, "member is suspected");
  const observed = { node: known.name, by: from, incarnation, unheard };
  host.observe?.({ kind: "suspected", ...observed, ...(exchanged && { exchanged }) });
  const suspicion = new Suspicion(now, from, suspicionBounds(ctx), unheard);
  known.suspicion = suspicion;
  host.timers.at(suspicion.deadline, (then) => expire(ctx, then, known, suspicion));
  if (!unheard) host.noteSuspicion?.();
}

function confirm(ctx: SwimContext, now: Instant, known: KnownMember, claim: Suspect): void {
  const { suspicion } = known;
  if (suspicion === undefined) return;
  const { host, sender } = ctx;
  const before = suspicion.agreeing;
  const isNews = suspicion.confirm(claim.from);
  const { agreeing: confirmations } = suspicion;
  if (confirmations > before) {
    host.observe?.({ kind: "confirmed", node: known.name, by: claim.from, confirmations });
  }
  if (!isNews) return;
  sender.spread(claim, claim.node);
  host.log.debug({ member: known.name, from: claim.from }, "suspicion is confirmed");
  // Timers cannot be cancelled, so each confirmation adds one. The first timer to fire ends the
  // suspicion.
  if (suspicion.deadline <= now) expire(ctx, now, known, suspicion);
  else host.timers.at(suspicion.deadline, (then) => expire(ctx, then, known, suspicion));
}

/**
 * Computes the timeout bounds for a new suspicion. We expect `suspicionMult - 2` confirmations, so
 * that the minimum timeout is reached two probe intervals early, or none if the cluster has too few
 * other members.
 *
 * Dead and left members are not counted, because they neither confirm nor need the message.
 * memberlist counts them until it reaps them after `gossipToTheDeadTime`, but we retain them for
 * longer.
 */
function suspicionBounds({ config, lifeguard, members }: SwimContext): SuspicionBounds {
  const { probeInterval, suspicionMaxTimeoutMult, suspicionMult } = config.timing;
  const min = minSuspicion(suspicionMult, members.here, probeInterval);
  if (!lifeguard.suspicion) return { min, max: min, expected: 0 };
  const hoped = suspicionMult - 2;
  const expected = members.here - 2 < hoped ? 0 : hoped;
  return { min, max: min * suspicionMaxTimeoutMult, expected };
}

function expire(ctx: SwimContext, now: Instant, known: KnownMember, suspicion: Suspicion): void {
  if (known.suspicion !== suspicion) return;
  const { config, counters, host } = ctx;
  const { probeInterval } = config.timing;
  if (now < suspicion.deadline) {
    // The suspicion was postponed after this timer was set.
    host.timers.at(suspicion.deadline, (then) => expire(ctx, then, known, suspicion));
    return;
  }
  // While we are isolated, the suspect may have refuted without us receiving the message.
  if (isSilent(ctx, now) && now < suspicion.latest) {
    const next = Math.min(suspicion.latest, now + probeInterval);
    host.timers.at(next, (then) => expire(ctx, then, known, suspicion));
    return;
  }
  if (suspicion.degraded) counters.suspicionsDegraded += 1;
  declareDead(ctx, now, known, "timeout");
}
