import { pause } from "#kit/waiting.js";
import type { Group } from "../group.js";
import type { GroupScenario } from "../scenario.js";
import { watchEvents } from "./event-watch.js";

/** Events per second. */
const rates = [50, 100, 200, 400, 800];

const burstMillis = 5_000;

/** After this long without a delivery, the missing events count as lost. */
const quietMillis = 2_500;

/**
 * Maximum wait after the burst. By then, Serf's queue holds only events that are too old to be
 * accepted.
 */
const drainLimit = 18_000;

/** Loss percentage below which a rate counts as lossless. */
const lossless = 0.01;

/**
 * Sends user events from one agent at increasing rates and measures the share of missed deliveries.
 */
export const burst: GroupScenario = {
  name: "burst",
  limit: 300_000,
  sparing: "largest group",
  async run(group, note) {
    let best = 0;
    for (const rate of rates) {
      const { lastAfter, lost } = await burstAt(group, rate);
      if (lost < lossless) best = Math.max(best, rate);
      const variant = `${rate}/s`;
      note([
        { figure: "lost", variant, value: lost },
        { figure: "drained", variant, value: lastAfter / 1_000 },
      ]);
    }
    note([{ figure: "withoutLoss", value: best }]);
  },
};

/** Returns the percentage of lost deliveries and the time from the start to the last delivery. */
async function burstAt(
  group: Group,
  rate: number,
): Promise<{ readonly lost: number; readonly lastAfter: number }> {
  const { agents, seed } = group;
  const total = (rate * burstMillis) / 1_000;
  const due = total * agents.length;
  const seen = new Map(agents.map(({ name }) => [name, new Uint8Array(total)]));
  let arrived = 0;
  let lastAt = 0;
  const stop = await watchEvents(group, `burst${rate}`, (viewer, number, at) => {
    const marks = seen.get(viewer);
    if (marks?.[number] !== 0) return;
    marks[number] = 1;
    arrived += 1;
    lastAt = at;
  });
  const begin = performance.now();
  for (let sent = 0; sent < total; ) {
    const now = performance.now() - begin;
    const wanted = Math.min(total, Math.ceil((now * rate) / 1_000));
    for (; sent < wanted; sent += 1) {
      // Do not wait for the RPC. If an overloaded agent drops the event, it shows up as lost.
      void seed.client.userEvent(`burst${rate}-${sent}`, new Uint8Array(0), false).catch(() => {});
    }
    await pause(5);
  }
  const end = performance.now();
  const isOver = (): boolean => {
    const now = performance.now();
    return arrived === due || now - Math.max(lastAt, end) > quietMillis || now - end > drainLimit;
  };
  while (!isOver()) await pause(20);
  await stop();
  return { lost: 100 * (1 - arrived / due), lastAfter: lastAt - begin };
}
