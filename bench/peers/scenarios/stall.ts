import { pause } from "../../../test/support/harness/waiting.ts";
import type { ClusterScenario } from "../scenario.ts";

const suspendedCount = 5;
const stopMillis = 8_000;

/** Time for the resumed agents to spread any stale suspicions. */
const afterMillis = 6_000;

/**
 * Suspends and resumes some agents, and counts how often healthy members are wrongly declared
 * failed.
 */
export const stallScenario: ClusterScenario = {
  name: "stall",
  timeout: 180_000,
  minAgents: 25,
  async run(cluster, record) {
    const suspended = cluster.agents.slice(-suspendedCount);
    const names = new Set(suspended.map(({ name }) => name));
    let healthyFailures = 0;
    let suspendedFailures = 0;
    const stop = cluster.watch.listen(({ kind, member }) => {
      if (kind !== "failed") return;
      if (names.has(member)) suspendedFailures += 1;
      else healthyFailures += 1;
    });
    try {
      for (const agent of suspended) agent.signal("SIGSTOP");
      await pause(stopMillis);
      for (const agent of suspended) agent.signal("SIGCONT");
      await pause(afterMillis);
    } finally {
      stop();
      for (const agent of suspended) agent.signal("SIGCONT");
    }
    await cluster.waitForConvergence(60_000, 60_000);
    record([
      { metric: "falseFailed", value: healthyFailures },
      { metric: "stoppedFailed", value: suspendedFailures },
    ]);
  },
};
