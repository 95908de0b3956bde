import { pollUntil } from "../../../test/support/harness/waiting.ts";
import type { BenchCluster } from "../bench-cluster.ts";
import type { Sample } from "../metrics.ts";

/** An agent that has not converged by then depends on a random push/pull to catch up. */
export const convergenceTimeout = 45_000;

/**
 * Joins all agents of a fresh cluster to one seed at once and measures the time until every agent
 * has seen every other. The result is capped at `convergenceTimeout`.
 */
export async function measureConvergence(cluster: BenchCluster): Promise<readonly Sample[]> {
  const { agents, size, watch } = cluster;
  const seen = new Map(agents.map(({ name }) => [name, new Set([name])]));
  let complete = 0;
  let last = 0;
  const stop = watch.listen(({ at, kind, member, viewer }) => {
    const view = seen.get(viewer);
    if (kind !== "join" || view === undefined || view.has(member)) return;
    view.add(member);
    if (view.size < size) return;
    complete += 1;
    last = at;
  });
  try {
    const startedAt = performance.now();
    await cluster.joinAll();
    const isConverged = await pollUntil(
      () => complete === size,
      convergenceTimeout - (performance.now() - startedAt),
    );
    return [{ metric: "converge", value: isConverged ? last - startedAt : convergenceTimeout }];
  } finally {
    stop();
  }
}
