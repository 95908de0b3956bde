import type { Instant } from "../../base/units.js";
import type { PanicThreshold } from "./panic-threshold.js";
import { type PoolContext, recordActiveSafeguard } from "./pool-context.js";
import { compareEntriesByKey, type PoolEntry } from "./pool-entries.js";
import { isHeld } from "./server-state.js";

/**
 * Selects the flapping servers to suppress. Those of alive members (`checked`) go worst first, without
 * going below the panic threshold. Among the `kept` servers, a flapping member stays out of rotation
 * even if its failure is disputed.
 */
export function selectDampedServers(
  ctx: PoolContext,
  checked: readonly PoolEntry[],
  kept: readonly PoolEntry[],
  threshold: PanicThreshold,
): ReadonlySet<PoolEntry> {
  const { damping, deadlines, now, overrides } = ctx;
  const getEnd = ({ node }: PoolEntry): Instant => damping.suppressedUntil(now, node) ?? now;
  const disputed = kept.filter((entry) => !isHeld(entry.state) && getEnd(entry) > now);
  const flapping = checked.filter(
    (entry) => getEnd(entry) > now && !overrides.isForced(entry.endpoint),
  );
  if (flapping.length > 0) deadlines.push(threshold.nextChange(now));
  flapping.sort((a, b) => getEnd(b) - getEnd(a) || compareEntriesByKey(a, b));
  const damped = flapping.slice(0, Math.max(0, checked.length - threshold.valueAt(now)));
  if (damped.length === 0) return new Set(disputed);
  const until = Math.min(...damped.map(getEnd));
  deadlines.push(until);
  const reason =
    'flapping; out of rotation until the penalty decays or you run "gossipd lb forgive"';
  recordActiveSafeguard(ctx, "damped", damped, reason, until);
  return new Set([...damped, ...disputed]);
}
