import type { Bytes, Instant } from "../base/units.js";
import { isGone } from "../swim/member.js";
import type { LamportTime, SerfPushPull } from "../wire/serf-messages.js";
import { handleLeaveIntent, handleOwnStatus } from "./announcements.js";
import type { SerfContext } from "./context.js";
import { successor } from "./lamport.js";

/*
 * Serf's part of a push/pull: clocks, statuses and recent user events.
 */

export function encodeState(ctx: SerfContext): Bytes {
  const { clocks, membership, stateCodec, userEvents } = ctx;
  const state = {
    kind: "push-pull",
    ltime: clocks.member.time,
    eventLtime: clocks.event.time,
    queryLtime: clocks.query.time,
    leftMembers: [...membership.left.keys()],
    events: userEvents.slots(),
  } as const;
  return stateCodec.encode(state, membership.records());
}

/**
 * Takes in what another member knows; nothing of it is gossiped. With `ignoreOld`, user events from
 * before now are not delivered.
 */
export function mergeState(
  ctx: SerfContext,
  now: Instant,
  remote: SerfPushPull,
  ignoreOld: boolean,
): void {
  const { clocks, userEvents } = ctx;
  // Nothing has been said at the remote times yet, only before.
  if (remote.ltime > 0) clocks.member.witness(remote.ltime - 1);
  if (remote.eventLtime > 0) clocks.event.witness(remote.eventLtime - 1);
  if (remote.queryLtime > 0) clocks.query.witness(remote.queryLtime - 1);
  applyIntents(ctx, now, remote);
  if (ignoreOld) userEvents.recent.ignoreBefore(remote.eventLtime);
  for (const slot of remote.events) {
    if (slot === undefined) continue;
    for (const { name, payload } of slot.events) {
      const { ltime } = slot;
      userEvents.handle(now, { kind: "user-event", ltime, name, payload, coalesce: false });
    }
  }
}

/**
 * A member that left did so with the intent that the other side knows of last. Serf assumes one time later, which
 * only helps where we know of something else that was said at the same time.
 *
 * A member that we have not met may have come back when we meet it, and others who
 * have met it since still tell that time. So for us it left one time before: whatever else was said
 * by then is older, and no member that is here is treated as leaving because of it, as in Serf.
 *
 * Members that are alive, also to SWIM now that it has heard the other side, came back and the other
 * side has missed it. Serf treats them as leaving from then on, and they do not contradict, since they
 * are not told. If SWIM suspects them it will find out ({@link Membership.noteLeave}).
 */
function applyIntents(ctx: SerfContext, now: Instant, remote: SerfPushPull): void {
  const { config, membership, swim } = ctx;
  const self = config.name;
  const left = new Set(remote.leftMembers.filter((node) => !cameBack(ctx, node)));
  for (const node of left) {
    const known = membership.statusLtime(node);
    const ltime = leaveTime(remote.statusLtimes.get(node) ?? 0, known);
    const peer = node === self ? undefined : swim.members.get(node);
    if (peer?.state === "suspect" && membership.get(node)?.status === "alive") {
      membership.noteLeave(node, { ltime, incarnation: peer.incarnation });
    } else handleLeaveIntent(ctx, now, { kind: "leave", ltime, node, prune: false });
  }
  for (const [node, ltime] of remote.statusLtimes) {
    if (left.has(node)) continue;
    if (node === self) handleOwnStatus(ctx, now, ltime);
    else meetAgain(ctx, now, node);
    membership.handleJoinIntent(now, { kind: "join", ltime, node });
  }
}

/** A member that was pruned and turns out to be here, to SWIM and to others, is unknown no longer. */
function meetAgain({ membership, swim }: SerfContext, now: Instant, node: string): void {
  if (membership.get(node) !== undefined) return;
  const peer = swim.members.get(node);
  if (peer !== undefined && !isGone(peer)) membership.handleJoin(now, peer);
}

function cameBack({ config, membership, swim }: SerfContext, node: string): boolean {
  if (node === config.name || membership.get(node)?.status !== "alive") return false;
  return swim.members.get(node)?.state === "alive";
}

/** When a member left of which `said` is known over there and `known`, if anything, here. */
function leaveTime(said: LamportTime, known: LamportTime | undefined): LamportTime {
  if (known === undefined) return Math.max(0, said - 1);
  return said === known ? successor(said) : said;
}
