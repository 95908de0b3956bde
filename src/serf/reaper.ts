import { formatAddress } from "../base/address.js";
import type { Member } from "../base/member.js";
import { intBelow } from "../base/random.js";
import { repeat } from "../base/timers.js";
import type { Instant } from "../base/units.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { LeaveIntent } from "../wire/serf-messages.js";
import type { SerfContext } from "./context.js";

/** Forgets members that have been gone for too long, and tries to find the others again. */
export function startReaper(ctx: SerfContext, now: Instant): void {
  const { config, membership, timers } = ctx;
  let leaving: ReadonlySet<string> = new Set();
  repeat(timers, now, config.reapInterval, (then) => membership.reap(then));
  repeat(timers, now, config.broadcastTimeout, () => {
    for (const [name, { member }] of membership.leaving) {
      if (name !== config.name && leaving.has(name)) remind(ctx, member);
    }
    leaving = new Set(membership.leaving.keys());
  });
  repeat(timers, now, config.reconnectInterval, (then) => reconnect(ctx, then));
}

/**
 * Tells a member that we treat it as leaving, later than anything that was heard: if it stays it says
 * so to all. Serf lets it be treated as leaving as long as it is here.
 *
 * A member that leaves has left before the next look, or is dead. A few may treat one that stays as leaving
 * without its knowledge: they heard of the leave of its life before, or an operator said it at the
 * Lamport time of its own join.
 */
function remind({ clocks, log, swim }: SerfContext, { address, name }: Member): void {
  log.debug({ member: name }, "telling a member that we treat it as leaving");
  const { time: ltime } = clocks.member;
  const intent: LeaveIntent = { kind: "leave", ltime, node: name, prune: false };
  swim.sendUser(address, encodeSerfMessage(intent));
}

/** So often that all members together try each failed one about once an interval. */
function reconnect(ctx: SerfContext, now: Instant): void {
  const { log, membership, random } = ctx;
  const failed = Array.from(membership.failed.values(), ({ member }) => member);
  if (failed.length === 0) return;
  if (random.next() > failed.length / Math.max(1, membership.here)) {
    log.debug({ failed: failed.length }, "forgoing reconnect for random throttling");
    return;
  }
  const { address, name } = failed[intBelow(random, failed.length)] as Member;
  log.info({}, `attempting reconnect to ${name} ${formatAddress(address)}`);
  ctx.swim.join(now, [address], () => {});
}
