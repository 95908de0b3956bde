import type { Instant } from "../../base/units.ts";
import type { PanicThreshold } from "./panic-threshold.ts";
import { groupByService, type PoolContext, recordActiveSafeguard } from "./pool-context.ts";
import { compareEntriesByKey, isServerFailing, type PoolEntry } from "./pool-entries.ts";
import { isHeld } from "./server-state.ts";

/**
 * Selects the flapping servers to suppress, worst first. Each service keeps at least its pool's
 * `dampingKeepShare` and the panic threshold. `checked` are servers of alive members. Among the `kept`
 * ones, a flapping member stays out of rotation although its failure is disputed.
 */
export function selectDampedServers(
  ctx: PoolContext,
  checked: readonly PoolEntry[],
  kept: readonly PoolEntry[],
  threshold: PanicThreshold,
): ReadonlySet<PoolEntry> {
  const { damping, deadlines, now, overrides, pool } = ctx;
  const getEnd = ({ node }: PoolEntry): Instant => damping.suppressedUntil(now, node) ?? now;
  const isFlapping = (entry: PoolEntry): boolean =>
    getEnd(entry) > now && !overrides.isForced(entry.endpoint);
  const disputed = kept.filter((entry) => !isHeld(entry.state) && isFlapping(entry));
  if (disputed.length === 0 && !checked.some(isFlapping)) return new Set();
  deadlines.push(threshold.nextChange(now));
  // A failing server is no substitute for one that works.
  const counted = [...checked.filter((entry) => !isServerFailing(entry)), ...disputed];
  const services = groupByService(pool, counted, ({ endpoint }) => endpoint);
  const damped = services.flatMap((servers) => {
    const share = Math.ceil((pool.dampingKeepShare ?? 0) * servers.length);
    const spare = servers.length - Math.max(share, threshold.valueAt(now));
    const flapping = servers
      .filter(isFlapping)
      .sort((a, b) => getEnd(b) - getEnd(a) || compareEntriesByKey(a, b));
    return flapping.slice(0, Math.max(0, spare));
  });
  if (damped.length === 0) return new Set();
  const until = Math.min(...damped.map(getEnd));
  deadlines.push(until);
  const reason =
    'flapping; out of rotation until the penalty decays or you run "gossipd lb forgive"';
  recordActiveSafeguard(ctx, "damped", damped, reason, until);
  return new Set(damped);
}
