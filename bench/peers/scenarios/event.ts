import { pause, pollUntil } from "#kit/waiting.js";
import type { GroupScenario } from "../scenario.js";
import { median } from "../statistics.js";
import { watchEvents } from "./event-watch.js";

const events = 10;

/**
 * Gossip takes about half a second. A member that it misses gets the event only with the next
 * push/pull.
 */
const eventLimit = 4_000;

/** Pause between events, so that they do not overlap. */
const pauseMillis = 400;

/** Measures the time until a single user event appears on every agent's event stream. */
export const event: GroupScenario = {
  name: "event",
  limit: 120_000,
  async run(group, note) {
    const { agents } = group;
    const arrivals = new Map<number, Map<string, number>>();
    const stop = await watchEvents(group, "single", (viewer, number, at) => {
      arrivals.get(number)?.set(viewer, at);
    });
    for (let number = 0; number < events; number += 1) {
      const sender = agents[(number * 7 + 1) % agents.length] ?? group.seed;
      const seen = new Map<string, number>();
      arrivals.set(number, seen);
      const begin = performance.now();
      await sender.client.userEvent(`single-${number}`, new Uint8Array(0), false);
      const everywhere = await pollUntil(() => seen.size === agents.length, eventLimit, 10);
      seen.delete(sender.name);
      const after = [...seen.values()].map((at) => at - begin);
      if (everywhere) {
        note([
          { figure: "eventFirst", value: Math.min(...after) },
          { figure: "eventMedian", value: median(after) },
          { figure: "eventLast", value: Math.max(...after) },
        ]);
      }
      note([{ figure: "eventMissed", value: everywhere ? 0 : 100 }]);
      await pause(pauseMillis);
    }
    await stop();
  },
};
