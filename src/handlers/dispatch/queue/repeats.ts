// One handler may write a file that a later handler makes the proxy reload. If the later one runs
// first, because the writer is slow or has failed, it reloads the old file. Its delivery is therefore
// recorded as a follower of the writer's, and is repeated when the writer has finished.
//
// Departures and updates are repeated. A join never is, because a script may append a line for it.
// A script that cannot be the reload, such as one that launches a replacement for a failed member,
// gets no repeats.
//
// A join that replaces the last server passes the writer, so a departure is repeated in its place. A
// returning server can cancel that repeat. In a pool, whatever the later handler runs next therefore
// also runs after the writer's attempt of the passed join: a departure is repeated, and a join waits
// (`ChangeOrder`). A change is only cancelled by a newer one, to which the same applies.

import { getProgramName } from "../../../base/text/shell-words.js";
import type { Instant } from "../../../base/units.js";
import { type Arrival, type ChangeDelivery, isPoolChange } from "../delivery.js";
import { type Handler, isStateHandler } from "../handler.js";
import type { HandlerSet } from "../handler-set.js";
import type { ChangeQueue } from "./change-queue.js";

/** Makes a delivery that is starting follow the earlier handlers that have not finished its change. */
export function followEarlierHandlers(
  queue: ChangeQueue,
  handlers: HandlerSet,
  starting: ChangeDelivery,
): void {
  if (starting.type === "join" || starting.purpose === "undo") return;
  if (!mayReloadProxy(starting.handler, handlers)) return;
  for (const overtaken of listOvertaken(queue, starting)) overtaken.addFollower(starting);
}

/**
 * An expedited join does not wait for the earlier groups, and cannot be repeated after them. The
 * departure that has expedited it is repeated in its place, which reloads the proxy just as well.
 */
export function followInPlaceOfJoin(
  queue: ChangeQueue,
  handlers: HandlerSet,
  departure: ChangeDelivery,
  join: ChangeDelivery,
): void {
  const { group } = join.handler;
  for (const passed of listOvertaken(queue, join)) {
    if (passed.handler.group === group) continue;
    if (mayReloadProxy(departure.handler, handlers)) passed.addFollower(departure);
    // Without a pool, a script may keep one value for all members, which a repeat would erase.
    if (isPoolChange(join)) queue.addPassedJoin(group, passed);
  }
}

/** Makes a departure that is starting follow the joins that its group has passed. */
export function followPassedJoins(
  queue: ChangeQueue,
  handlers: HandlerSet,
  starting: ChangeDelivery,
): void {
  const { handler, purpose, type } = starting;
  if (type !== "departure" || purpose === "undo" || !mayReloadProxy(handler, handlers)) return;
  for (const passed of queue.listPassedJoins(handler.group)) passed.addFollower(starting);
}

/** Called when a group gets a member's departure, after which an update would restore the member. */
export function cancelUpdateRepeats(queue: ChangeQueue, group: string, key: string): void {
  for (const delivery of [...queue.listForMember(key), ...queue.listLastRuns()]) {
    if (delivery.type === "update" && delivery.key === key) delivery.dropFollowers(group);
  }
}

/** Gives the followers of a finished delivery their change again. */
export function queueRepeats(queue: ChangeQueue, finished: ChangeDelivery, now: Instant): void {
  // The change that has replaced a join or an update runs the later handlers anyway.
  const isSuperseded = finished.standing === "superseded";
  if (isSuperseded && finished.type !== "departure") return;
  for (const follower of finished.followers) {
    // The follower of a join is another member's departure. That of a superseded departure can be
    // a later one of the same member, at an address that nobody has taken over.
    const original = finished.type === "join" || isSuperseded ? follower : finished;
    if (original.standing === "superseded" || follower.handler.isRemoved) continue;
    if (willRunAgain(queue, follower)) continue;

    // With an older ID, the repeat would not wait for the handlers between the two.
    const eventId = Math.max(finished.eventId, follower.eventId);
    const arrival: Arrival = { eventId, queuedAt: now, cause: "event" };
    queue.insert(follower.handler, { ...original.change, kind: follower.change.kind }, arrival, {
      firstEventId: original.firstEventId,
      purpose: follower.type === "departure" ? "repeat" : "apply",
    });
  }
}

/**
 * A proxy needs a reload after joins as well as after departures. Either one script takes both, or a
 * pair does, as in `member-join=./reload up` and `member-leave=./reload down`, or each event has a
 * command of its own.
 */
export function mayReloadProxy(handler: Handler, handlers: HandlerSet): boolean {
  const { group, script, scriptTakesJoins } = handler;
  if (scriptTakesJoins) return true;
  const takesLeaves = handlers
    .listTakers(group, "member-leave")
    .some((taker) => taker.script === script);
  if (takesLeaves) return handlers.listTakers(group, "member-join").length > 0;
  return isOneCommandPerEvent(handler, handlers);
}

/**
 * Whether a script is one of three commands that run the same program for joins, leaves and failures,
 * as in `member-failed=./reload failed`. Another program is more likely to be an alert.
 */
function isOneCommandPerEvent({ group, script }: Handler, handlers: HandlerSet): boolean {
  const program = getProgramName(script);
  const commands = (["member-join", "member-leave", "member-failed"] as const).map((kind) =>
    handlers.listTakers(group, kind).find((taker) => getProgramName(taker.script) === program),
  );
  const scripts = new Set(commands.flatMap((command) => command?.script ?? []));
  return scripts.size === commands.length && scripts.has(script);
}

/** Lists the unfinished deliveries of the same change to earlier event handlers. */
function listOvertaken(queue: ChangeQueue, delivery: ChangeDelivery): readonly ChangeDelivery[] {
  if (isStateHandler(delivery.handler)) return [];
  const isOvertaken = ({ handler, type }: ChangeDelivery): boolean =>
    type === delivery.type && !isStateHandler(handler) && handler.index < delivery.handler.index;
  return queue.listForMember(delivery.key).filter(isOvertaken);
}

/** Whether the follower's handler has the same event waiting, for example as a retry. */
function willRunAgain(queue: ChangeQueue, follower: ChangeDelivery): boolean {
  const isWaitingCopy = ({ change, handler, state }: ChangeDelivery): boolean =>
    handler === follower.handler && change.kind === follower.change.kind && state !== "running";
  return queue.listForMember(follower.key).some(isWaitingCopy);
}
