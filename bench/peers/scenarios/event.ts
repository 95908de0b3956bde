import { pause, pollUntil } from "../../../test/support/harness/waiting.ts";
import { median } from "../../statistics.ts";
import type { ClusterScenario } from "../scenario.ts";
import { watchEvents } from "./event-watch.ts";

const eventCount = 10;

/**
 * Gossip takes about half a second. A member that it misses gets the event only with the next
 * push/pull.
 */
const eventTimeout = 4_000;

/** Pause between events, so that they do not overlap. */
const pauseMillis = 400;

/** Measures the time until a single user event appears on every agent's event stream. */
export const eventScenario: ClusterScenario = {
  name: "event",
  timeout: 120_000,
  async run(cluster, record) {
    const { agents } = cluster;
    const arrivals = new Map<number, Map<string, number>>();
    const stop = await watchEvents(cluster, "single", (viewer, number, at) => {
      arrivals.get(number)?.set(viewer, at);
    });
    for (let number = 0; number < eventCount; number += 1) {
      const sender = agents[(number * 7 + 1) % agents.length] ?? cluster.seed;
      const seen = new Map<string, number>();
      arrivals.set(number, seen);
      const startedAt = performance.now();
      await sender.client.userEvent(`single-${number}`, new Uint8Array(0), false);
      const reachedAll = await pollUntil(() => seen.size === agents.length, eventTimeout, 10);
      seen.delete(sender.name);
      const latencies = [...seen.values()].map((at) => at - startedAt);
      if (reachedAll) {
        record([
          { metric: "eventFirst", value: Math.min(...latencies) },
          { metric: "eventMedian", value: median(latencies) },
          { metric: "eventLast", value: Math.max(...latencies) },
        ]);
      }
      record([{ metric: "eventMissed", value: reachedAll ? 0 : 100 }]);
      await pause(pauseMillis);
    }
    await stop();
  },
};
