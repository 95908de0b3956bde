import type { ClusterScenario } from "../scenario.ts";
import { measureDeparture } from "./departure.ts";

const kills = 2;

/** Kills agents one at a time and measures the detection time. */
export const killScenario: ClusterScenario = {
  name: "kill",
  timeout: 150_000,
  minAgents: 6,
  async run(cluster, record) {
    for (let number = 0; number < kills; number += 1) {
      const { seenAfter } = await measureDeparture(cluster, "SIGKILL", 60_000);
      record([
        { metric: "killFirst", value: seenAfter[0] ?? Number.NaN },
        { metric: "killLast", value: seenAfter.at(-1) ?? Number.NaN },
      ]);
    }
  },
};
