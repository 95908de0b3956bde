import type { ClusterScenario } from "../scenario.ts";
import { measureDeparture } from "./departure.ts";

const leaves = 3;

/** Makes agents leave gracefully one at a time and measures the propagation time. */
export const leaveScenario: ClusterScenario = {
  name: "leave",
  timeout: 120_000,
  minAgents: 6,
  async run(cluster, record) {
    for (let number = 0; number < leaves; number += 1) {
      const { exitedAfter, seenAfter, eventCounts } = await measureDeparture(
        cluster,
        "SIGINT",
        30_000,
      );
      record([
        { metric: "leaveLast", value: seenAfter.at(-1) ?? Number.NaN },
        { metric: "leaveGone", value: exitedAfter },
        { metric: "leaveFailed", value: eventCounts.failed },
      ]);
    }
  },
};
