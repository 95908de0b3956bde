import type { Address } from "../base/address.js";
import { formatAddress, sameAddress } from "../base/address.js";
import { randomIntBelow, shuffle } from "../base/random.js";
import type { Instant } from "../base/units.js";
import type { SerfContext } from "./context.js";

type KnownNode = { readonly name: string; readonly address: Address };

/**
 * Rejoins the members recorded in the snapshot, trying them in random order until one responds.
 *
 * Serf tries each member once. We retry after every reconnect interval while the node is alone.
 * Members that never reappear are retried like failed members, because they may be on the other
 * side of a partition that began while we were down.
 */
export function startRejoin(ctx: SerfContext, startedAt: Instant): void {
  const { config, log, membership, own, random, staying, swim, timers } = ctx;
  const known = Array.from(config.snapshot?.alive ?? [], ([name, address]) => ({ name, address }));
  // Skip our own address, which may be recorded under a previous name. Reaching ourselves is not a
  // rejoin.
  const targets = known.filter(
    ({ name, address }) => name !== config.name && !sameAddress(address, config.advertise),
  );
  let isFirst = true;
  if (targets.length > 0) tryAll(startedAt);

  function tryAll(now: Instant): void {
    const order = [...targets];
    shuffle(random, order);
    tryNext(now, order);
  }

  /** Tries the targets in sequence until one responds or another member is alive. */
  function tryNext(now: Instant, order: KnownNode[]): void {
    const isAlone = !membership.hasOthersAlive();
    const target = isAlone ? order.pop() : undefined;
    if (target !== undefined) {
      contact(now, target, (then) => tryNext(then, order));
      return;
    }
    if (isFirst && isAlone) log.warn({}, "Failed to re-join any previously known node");
    lookAgain(now);
  }

  function lookAgain(now: Instant): void {
    isFirst = false;
    timers.at(now + config.reconnectInterval, (then) => {
      if (!staying()) return;
      if (membership.hasOthersAlive()) tryMissing(then);
      else tryAll(then);
    });
  }

  /**
   * Tries a random missing member. The attempt is throttled so that the cluster as a whole tries
   * each one about once per interval.
   */
  function tryMissing(now: Instant): void {
    const late = now - startedAt > config.reconnectTimeout;
    const missing = late ? [] : targets.filter(({ name }) => !membership.get(name));
    const target = missing[randomIntBelow(random, Math.max(1, missing.length))];
    const share = missing.length / Math.max(1, membership.here);
    if (target === undefined || random.next() > share) lookAgain(now);
    else contact(now, target, lookAgain);
  }

  function contact(now: Instant, target: KnownNode, unanswered: (now: Instant) => void): void {
    if (!staying()) return;
    const where = `${target.name}: ${formatAddress(target.address)}`;
    log[isFirst ? "info" : "debug"]({}, `Attempting re-join to previously known node: ${where}`);
    swim.join(now, [target.address], ({ contacted }) => {
      if (contacted > 0) {
        log.info({}, `Re-joined to previously known node: ${where}`);
        lookAgain(own.now);
      } else unanswered(own.now);
    });
  }
}
