import { type Address, formatAddress, isSameAddress } from "../base/cluster/address.ts";
import { randomIntBelow, shuffle } from "../base/random.ts";
import type { Instant } from "../base/units.ts";
import type { SerfContext } from "./context.ts";

type KnownNode = { readonly name: string; readonly address: Address };

/**
 * Rejoins the members recorded in the snapshot, trying them in random order until one responds.
 *
 * Serf tries each member once. We retry after every reconnect interval while the node is alone.
 * Members that never reappear are retried like failed members, because they may be on the other
 * side of a partition that began while we were down. A member that is seen to leave is not retried,
 * even after it has been pruned, because its host may be reused in another cluster.
 */
export function startRejoin(ctx: SerfContext, startedAt: Instant): void {
  const { config, log, membership, localState, random, isActive, swim, timers } = ctx;
  const previous = Array.from(config.snapshot?.alive ?? [], ([name, address]) => ({
    name,
    address,
  }));
  // Skip our own address, which the snapshot may list under a previous name. Connecting to it would
  // succeed without reaching the cluster.
  const targets = previous.filter(
    ({ name, address }) => name !== config.name && !isSameAddress(address, config.advertise),
  );
  let isFirstPass = true;
  if (targets.length === 0) return;
  localState.isSeekingCluster = true;
  ctx.firstAttempts.expect("snapshot");
  tryAll(startedAt);

  function listTargets(): KnownNode[] {
    return targets.filter(({ name }) => !localState.retiredPeers.has(name));
  }

  function tryAll(now: Instant): void {
    const order = listTargets();
    shuffle(random, order);
    tryNext(now, order);
  }

  /** Tries the targets in sequence until one responds or another member is alive. */
  function tryNext(now: Instant, order: KnownNode[]): void {
    const isAlone = !membership.hasAlivePeers();
    const target = isAlone ? order.pop() : undefined;
    if (target !== undefined) {
      contact(now, target, (time) => tryNext(time, order));
      return;
    }
    if (isFirstPass && isAlone) log.warn({}, "Failed to re-join any previously known node");
    scheduleRetry(now);
  }

  function scheduleRetry(now: Instant): void {
    isFirstPass = false;
    ctx.firstAttempts.end("snapshot");
    timers.at(now + config.reconnectInterval, (time) => {
      if (!isActive()) return;
      if (membership.hasAlivePeers()) tryMissing(time);
      else tryAll(time);
    });
  }

  /**
   * Tries to join a random member from the snapshot that has not reappeared. The attempt is
   * throttled so that the cluster as a whole tries each one about once per interval.
   */
  function tryMissing(now: Instant): void {
    const isExpired = now - startedAt > config.reconnectTimeout;
    const missing = isExpired ? [] : listTargets().filter(({ name }) => !membership.get(name));
    const target = missing[randomIntBelow(random, Math.max(1, missing.length))];
    const probability = missing.length / Math.max(1, membership.activeCount);
    if (target === undefined || random.next() > probability) scheduleRetry(now);
    else contact(now, target, scheduleRetry);
  }

  function contact(now: Instant, target: KnownNode, onFailure: (now: Instant) => void): void {
    if (!isActive()) return;
    const description = `${target.name}: ${formatAddress(target.address)}`;
    log[isFirstPass ? "info" : "debug"](
      {},
      `Attempting re-join to previously known node: ${description}`,
    );
    swim.rejoin(now, target, ({ contacted }) => {
      if (contacted > 0) {
        log.info({}, `Re-joined to previously known node: ${description}`);
        scheduleRetry(localState.now);
      } else onFailure(localState.now);
    });
  }
}
