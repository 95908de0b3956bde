import type { Instant } from "../base/units.ts";
import type { DeadMessage, SuspectMessage } from "../wire/swim-messages.ts";
import type { SwimContext } from "./context.ts";
import { isolationThresholdIntervals } from "./extensions/isolation.ts";
import type { DepartureCause } from "./host.ts";
import {
  endSuspicion,
  isDeadOrLeft,
  type MemberRecord,
  type MembershipUpdateContext,
  type ReadonlyMemberRecord,
  type SwimMember,
} from "./members/member.ts";
import type { MemberDepartedObservation } from "./observation.ts";
import { computeMinSuspicionTimeout } from "./scaling.ts";
import { Suspicion, type SuspicionBounds } from "./suspicion.ts";

/* Handles suspect and dead messages, and declares a suspect dead when its suspicion times out. */

/**
 * How to handle a dead message. `ignore`: it is stale or a duplicate. `accept`: apply and
 * rebroadcast it. `refute`: it wrongly declares the local node dead.
 */
type DeadVerdict = "ignore" | "accept" | "refute";

/**
 * How to handle a suspect message. `confirm` means that the member is already suspect and the
 * message may count as an independent confirmation.
 */
type SuspectVerdict = DeadVerdict | "confirm";

/**
 * The origin of a suspicion. `claim`: a suspect message or a failed probe. `exchange`: a push/pull,
 * which does not identify the accuser. `isolation`: a local probe that failed while no packets were
 * arriving.
 */
type SuspicionSource = "claim" | "exchange" | "isolation";

/**
 * Appended to the sender's name in a dead message that rests on evidence of a crash. memberlist
 * drops unknown fields when it rebroadcasts a message, but it preserves the sender's name, and only
 * logs it and compares it with the name of the dead node.
 */
const crashSuffix = " (crash)";

/** Decides how to handle a suspect message (memberlist state.go, suspectNode). */
export function evaluateSuspectMessage(
  message: SuspectMessage,
  { member, local }: MembershipUpdateContext,
): SuspectVerdict {
  if (member === undefined || message.incarnation < member.incarnation) return "ignore";
  if (member.state === "suspect") return "confirm";
  if (isDeadOrLeft(member)) return "ignore";
  return local ? "refute" : "accept";
}

/**
 * Decides how to handle a dead message (memberlist state.go, deadNode). {@link classifyDeadMessage}
 * distinguishes a failure from a graceful leave.
 */
export function evaluateDeadMessage(
  message: DeadMessage,
  { member, local, leaving }: MembershipUpdateContext,
): DeadVerdict {
  if (member === undefined || message.incarnation < member.incarnation) return "ignore";
  if (isDeadOrLeft(member)) return "ignore";
  return local && !leaving ? "refute" : "accept";
}

/**
 * Returns the state that a dead message implies. A node that declares itself dead has left
 * gracefully.
 */
export function classifyDeadMessage(message: DeadMessage): "dead" | "left" {
  return message.from === message.node ? "left" : "dead";
}

/** Returns the member that sent a dead message first, and why it did. */
function parseDeadMessage({ from, node }: DeadMessage): { by: string; cause: DepartureCause } {
  if (from === node) return { by: from, cause: "leave" };
  if (!from.endsWith(crashSuffix)) return { by: from, cause: "timeout" };
  return { by: from.slice(0, -crashSuffix.length), cause: "crash" };
}

/** Creates a suspect message about `node`, with the local node as the accuser. */
export function createSuspectMessage(
  { local }: SwimContext,
  node: string,
  incarnation: number,
): SuspectMessage {
  return { kind: "suspect", node, incarnation, from: local.name };
}

/**
 * Creates a dead message from the local node. If it is about the local node, it announces a
 * graceful leave.
 */
export function createDeadMessage(
  { local }: SwimContext,
  { incarnation, name }: SwimMember,
): DeadMessage {
  return { kind: "dead", node: name, incarnation, from: local.name };
}

/** Creates a dead message that tells other gossipd agents that the member has crashed. */
export function createCrashMessage(ctx: SwimContext, member: SwimMember): DeadMessage {
  const message = createDeadMessage(ctx, member);
  const from = message.from + crashSuffix;
  // A sender's name that equals the member's would announce a graceful leave.
  return from === member.name ? message : { ...message, from };
}

export function handleSuspectMessage(
  ctx: SwimContext,
  now: Instant,
  message: SuspectMessage,
  source: SuspicionSource = "claim",
): void {
  const member = ctx.members.get(message.node);
  if (member === undefined) return;
  const verdict = evaluateSuspectMessage(message, createUpdateContext(ctx, member));
  if (verdict === "accept")
    startSuspicion(ctx, now, ctx.members.getMutable(member), message, source);
  else if (verdict === "confirm") confirmSuspicion(ctx, now, member, message);
  else if (verdict === "refute") refute(ctx, message, source === "exchange");
}

/**
 * Handles a dead message. If the message is accepted, `onFinished` is passed to {@link
 * PacketSender.broadcast}.
 */
export function handleDeadMessage(
  ctx: SwimContext,
  now: Instant,
  message: DeadMessage,
  reason: MemberDepartedObservation["why"] = "told",
  onFinished?: () => void,
): void {
  const { counters, delegate, host, isolation, members, neighbours, sender } = ctx;
  const { incarnation, node } = message;
  const { by: from, cause } = parseDeadMessage(message);
  const existing = members.get(node);
  if (existing === undefined) return;
  const verdict = evaluateDeadMessage(message, createUpdateContext(ctx, existing));
  if (verdict === "refute") refute(ctx, { ...message, from }, false);
  if (verdict !== "accept") return;
  const member = members.getMutable(existing);
  counters.deadClaims += 1;
  // A crash check is shorter than the isolation threshold, so a shorter silence makes it private.
  const isPrivate =
    (reason === "timeout" && isIsolated(ctx, now)) ||
    (reason === "closed" && isIsolated(ctx, now, 1));
  if (isPrivate) isolation.addPrivateVerdict(now, member);
  else sender.broadcast(message, message.node, onFinished);
  // A crash verdict skips the suspect state, but event stream clients and metrics rely on a
  // suspicion that precedes the failure.
  if (cause === "crash" && member.state !== "suspect")
    host.observe?.({ kind: "suspected", node, by: from, incarnation, unheard: isPrivate });
  const confirmations = member.suspicion?.totalConfirmations ?? 0;
  const newState = classifyDeadMessage(message);
  member.incarnation = incarnation;
  endSuspicion(member);
  members.setState(member, newState, now);
  neighbours.remove(member);
  host.log.debug(
    { member: member.name, incarnation, from },
    member.state === "left" ? "member left" : "member is dead",
  );
  const state = newState === "dead" ? "failed" : newState;
  host.observe?.({ kind: "gone", node, state, by: from, why: reason, incarnation, confirmations });
  delegate.membership.handleLeave(now, member, cause);
  if (cause === "crash" || isPrivate) delegate.handleLostContact?.(now, member, reason !== "told");
}

/**
 * Called when a peer is heard from. Withdraws the suspicions that were raised only because the
 * local node was isolated.
 */
export function handlePeerContact({ host, isolation, members }: SwimContext, now: Instant): void {
  for (const name of isolation.recordContact(now)) {
    const existing = members.get(name);
    if (existing?.suspicion?.whileIsolated !== true) continue;
    const member = members.getMutable(existing);
    const duration = now - member.changedAt;
    endSuspicion(member);
    members.setState(member, "alive", now);
    host.log.debug({ member: name }, "cleared suspicion because this node was isolated");
    const { incarnation } = member;
    host.observe?.({
      kind: "cleared",
      node: name,
      why: "we were cut off",
      incarnation,
      after: duration,
    });
  }
}

/** Declares a suspect dead because its suspicion has timed out. */
function declareDead(ctx: SwimContext, now: Instant, member: ReadonlyMemberRecord): void {
  const confirmations = member.suspicion?.confirmations;
  ctx.host.log.info(
    { member: member.name, confirmations },
    `Marking ${member.name} as failed, suspect timeout reached (${confirmations} peer confirmations)`,
  );
  handleDeadMessage(ctx, now, createDeadMessage(ctx, member), "timeout");
  if (ctx.gossipExtensions.eagerGossip) repeatVerdict(ctx, now, member.name);
}

/**
 * Sends a member its own dead message at each gossip interval for one probe interval, so that it can
 * refute before handlers are told. In memberlist, gossip to the dead does this for about as long,
 * but eager gossip uses up the transmissions sooner.
 */
function repeatVerdict(ctx: SwimContext, now: Instant, name: string): void {
  const { config, host, isolation, members, sender } = ctx;
  const { gossipInterval, probeInterval } = config.timing;
  const send = (time: Instant): void => {
    const member = members.get(name);
    if (member?.state !== "dead" || isolation.isPrivate(member)) return;
    sender.sendToEach([member], createDeadMessage(ctx, member));
    if (time < now + probeInterval) host.sendTimers.at(time + gossipInterval, send);
  };
  host.sendTimers.at(now + gossipInterval, send);
}

/**
 * Returns true if the isolation check is enabled and nothing has been received for the given number
 * of probe intervals.
 */
export function isIsolated(
  { config, isolation }: SwimContext,
  now: Instant,
  intervals = isolationThresholdIntervals,
): boolean {
  const since = now - intervals * config.timing.probeInterval;
  return config.isolation === true && isolation.isSilentSince(since);
}

function createUpdateContext(
  { local, self }: SwimContext,
  member: ReadonlyMemberRecord,
): MembershipUpdateContext {
  return { member, local: member.name === local.name, leaving: self.leaving };
}

function refute(
  { host, self }: SwimContext,
  message: SuspectMessage | DeadMessage,
  viaPushPull: boolean,
): void {
  const { from, incarnation, kind, node } = message;
  host.log.warn({ from, incarnation }, `Refuting a ${kind} message (from: ${from})`);
  const accusation = { node, by: from, of: kind, incarnation };
  host.observe?.({
    kind: "accused",
    ...accusation,
    ...(viaPushPull && { exchanged: viaPushPull }),
  });
  self.refute(incarnation);
}

function startSuspicion(
  ctx: SwimContext,
  now: Instant,
  member: MemberRecord,
  message: SuspectMessage,
  source: SuspicionSource,
): void {
  const { counters, host, isolation, members, sender } = ctx;
  const whileIsolated = source === "isolation";
  const viaPushPull = source === "exchange";
  const { from, incarnation } = message;
  counters.suspectClaims += 1;
  if (whileIsolated) isolation.addPrivateSuspect(member.name);
  else sender.broadcast(message, message.node);
  member.incarnation = incarnation;
  members.setState(member, "suspect", now);
  host.log.debug({ member: member.name, incarnation, from }, "member is suspected");
  const observed = { node: member.name, by: from, incarnation, unheard: whileIsolated };
  host.observe?.({
    kind: "suspected",
    ...observed,
    ...(viaPushPull && { exchanged: viaPushPull }),
  });
  const suspicion = new Suspicion(now, from, suspicionBounds(ctx), whileIsolated);
  member.suspicion = suspicion;
  scheduleTimeout(ctx, suspicion.deadline, member, suspicion);
  if (!whileIsolated) host.onSuspicionChange?.();
}

function confirmSuspicion(
  ctx: SwimContext,
  now: Instant,
  member: ReadonlyMemberRecord,
  message: SuspectMessage,
): void {
  const { suspicion } = member;
  if (suspicion === undefined) return;
  const { host, sender } = ctx;
  const before = suspicion.totalConfirmations;
  const shouldRebroadcast = suspicion.confirm(message.from);
  const { totalConfirmations: confirmations } = suspicion;
  if (confirmations > before) {
    host.observe?.({ kind: "confirmed", node: member.name, by: message.from, confirmations });
  }
  if (!shouldRebroadcast) return;
  sender.broadcast(message, message.node);
  host.log.debug({ member: member.name, from: message.from }, "suspicion is confirmed");
  if (suspicion.deadline <= now) onSuspicionTimeout(ctx, now, member, suspicion);
  else scheduleTimeout(ctx, suspicion.deadline, member, suspicion);
}

/** Schedules the timeout of a suspicion, replacing the previous one. */
function scheduleTimeout(
  ctx: SwimContext,
  when: Instant,
  member: ReadonlyMemberRecord,
  suspicion: Suspicion,
): void {
  suspicion.cancelTimeout();
  suspicion.cancelTimeout = ctx.host.timers.cancellableAt(when, (now) =>
    onSuspicionTimeout(ctx, now, member, suspicion),
  );
}

/**
 * Computes the timeout bounds for a new suspicion. As in memberlist, `suspicionMult - 2`
 * confirmations are expected, or none if the cluster has too few other members.
 *
 * Dead and left members are not counted, because they cannot confirm a suspicion. memberlist counts
 * them until it reaps them after `gossipToTheDeadTime`, but we retain them for longer, so they
 * would distort the result.
 */
function suspicionBounds({ config, lifeguard, members }: SwimContext): SuspicionBounds {
  const { probeInterval, suspicionMaxTimeoutMult, suspicionMult } = config.timing;
  const min = computeMinSuspicionTimeout(suspicionMult, members.activeCount, probeInterval);
  if (!lifeguard.suspicion) return { min, max: min, expected: 0 };
  const wanted = suspicionMult - 2;
  const expected = members.activeCount - 2 < wanted ? 0 : wanted;
  return { min, max: min * suspicionMaxTimeoutMult, expected };
}

function onSuspicionTimeout(
  ctx: SwimContext,
  now: Instant,
  member: ReadonlyMemberRecord,
  suspicion: Suspicion,
): void {
  const { config, counters } = ctx;
  const { probeInterval } = config.timing;
  if (now < suspicion.deadline) {
    // The suspicion was postponed after this timer was set.
    scheduleTimeout(ctx, suspicion.deadline, member, suspicion);
    return;
  }
  // While we are isolated, the suspect may have refuted without us receiving the message.
  if (isIsolated(ctx, now) && now < suspicion.maxDeadline) {
    const next = Math.min(suspicion.maxDeadline, now + probeInterval);
    scheduleTimeout(ctx, next, member, suspicion);
    return;
  }
  if (suspicion.degraded) counters.suspicionsDegraded += 1;
  declareDead(ctx, now, member);
}
