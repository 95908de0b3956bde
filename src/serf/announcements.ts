import type { Address } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { JoinResult } from "../swim/join.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { JoinIntent, LamportTime, LeaveIntent } from "../wire/serf-messages.js";
import type { SerfContext } from "./context.js";

/*
 * Says which member joins and which leaves, and contradicts members that say that we leave while we stay.
 */

/** Before we contradict what others only tell each other about us. */
const patience: Millis = seconds(1);

/** As {@link Serf.join}. */
export function joinGroups(
  ctx: SerfContext,
  now: Instant,
  targets: readonly Address[],
  replay: boolean,
  done: (result: JoinResult) => void,
): void {
  const { own, swim } = ctx;
  // A source of seeds may answer in an input that has not passed Serf.
  own.now = now;
  if (own.state !== "alive") throw new OperatorError("Serf can't Join after Leave or Shutdown");
  if (!replay) own.joinsIgnoringOld += 1;
  swim.join(now, targets, (result) => {
    if (!replay) own.joinsIgnoringOld -= 1;
    // Serf announces it all the same, and a member that hears that last takes our leave for a failure.
    if (own.state === "alive" && result.contacted > 0) announceJoin(ctx, own.now);
    done(result);
  });
}

/** Says that we are here, later than anything that was heard. */
function announceJoin({ broadcasts, clocks, config, membership }: SerfContext, now: Instant): void {
  const intent: JoinIntent = { kind: "join", ltime: clocks.member.time, node: config.name };
  membership.handleJoinIntent(now, intent);
  broadcasts.add("intent", encodeSerfMessage(intent));
}

/**
 * First the intent, so that no member takes what follows for a failure; then SWIM's claim; then a while
 * in which we still answer, until all have heard it. If gossip does not finish in time we only warn,
 * as the newest Serf does.
 */
export function leaveGroup(ctx: SerfContext, now: Instant, done: () => void): void {
  const { config, log, memberEvents, own, recorder, swim, timers, userEvents } = ctx;
  if (own.state === "leaving") throw new OperatorError("Leave already in progress");
  if (own.state === "left") {
    done();
    return;
  }
  own.state = "leaving";
  recorder?.leave();
  const conclude = (end: Instant): void => {
    own.state = "left";
    userEvents.coalescer.flush(end);
    memberEvents.flush(end);
    done();
  };
  announceLeave(ctx, now, { node: config.name, prune: false }, (then, intentInTime) => {
    if (!intentInTime) log.warn({}, "timeout while waiting for graceful leave");
    swim.leave(then, config.broadcastTimeout, (claimInTime) => {
      if (!claimInTime) log.warn({}, "timeout waiting for leave broadcast");
      timers.at(own.now, (later) => timers.at(later + config.leavePropagateDelay, conclude));
    });
  });
}

/**
 * Says that `node`, which may be us, leaves. `done` is called when that was gossiped as often as it is going to
 * be or no member is left to hear it, at the broadcast timeout at the latest.
 *
 * Serf looks for listeners that do not leave, when it treats `node` as leaving already: of two members,
 * the one that is still here is not told, and so treated as leaving for ever.
 */
export function announceLeave(
  ctx: SerfContext,
  now: Instant,
  { node, prune }: Pick<LeaveIntent, "node" | "prune">,
  done: (now: Instant, inTime: boolean) => void,
): void {
  const { broadcasts, clocks, config, membership, own, swim, timers } = ctx;
  const deadline = now + config.broadcastTimeout;
  let over = false;
  const conclude = (then: Instant, inTime: boolean): void => {
    if (over) return;
    over = true;
    done(then, inTime);
  };
  // By a timer: the queue calls this while a packet is being put together.
  const finished = (): void => timers.at(own.now, (then) => conclude(then, true));
  const intent: LeaveIntent = { kind: "leave", ltime: clocks.member.time, node, prune };
  const hasListeners = membership.hasOthersHere();
  handleLeaveIntent(ctx, now, intent);
  if (hasListeners) broadcasts.add("intent", encodeSerfMessage(intent), finished);
  else finished();
  const watchAfter = (then: Instant): void => {
    timers.at(Math.min(then + config.timing.gossipInterval, deadline), (later) => {
      if (over) return;
      if (later >= deadline) conclude(later, false);
      else if (swim.members.here <= 1) conclude(later, true);
      else watchAfter(later);
    });
  };
  watchAfter(now);
}

/**
 * Others know of something at `ltime` that we are supposed to have said. If it is later than what we did say, in
 * this life or in one that the snapshot remembers, it was said in our name: that we leave, and gossip
 * has missed us. Serf lets it stand. A join that is under way is given the time to say so itself.
 */
export function handleOwnStatus(ctx: SerfContext, now: Instant, ltime: LamportTime): void {
  const { config, log, membership, staying, timers } = ctx;
  const said = (): LamportTime => membership.statusLtime(config.name) ?? 0;
  if (ltime <= Math.max(said(), config.snapshot?.clock ?? 0)) return;
  timers.at(now + patience, (then) => {
    if (!staying() || said() > ltime) return;
    log.debug({ ltime }, "Refuting what was said of us");
    announceJoin(ctx, then);
  });
}

/** Takes in that a member leaves; true if others should hear of it. */
export function handleLeaveIntent(ctx: SerfContext, now: Instant, intent: LeaveIntent): boolean {
  const { log, membership } = ctx;
  const verdict = membership.handleLeaveIntent(now, intent, ctx.staying());
  if (verdict === "refute") {
    log.debug({ ltime: intent.ltime }, "Refuting an older leave intent");
    announceJoin(ctx, now);
  }
  return verdict === "spread";
}
