import { pause } from "../../../test/support/harness/waiting.ts";
import type { BenchCluster } from "../bench-cluster.ts";
import type { ClusterScenario } from "../scenario.ts";
import { watchEvents } from "./event-watch.ts";

/** Events per second. */
const rates = [50, 100, 200, 400, 800];

const burstMillis = 5_000;

/** After this long without a delivery, the missing events count as lost. */
const quietMillis = 2_500;

/**
 * Maximum wait after the burst. By then, Serf's queue holds only events that are too old to be
 * accepted.
 */
const drainTimeout = 18_000;

/** Loss percentage below which a rate counts as lossless. */
const losslessThreshold = 0.01;

/**
 * Sends user events from one agent at increasing rates and measures the share of missed deliveries.
 */
export const burstScenario: ClusterScenario = {
  name: "burst",
  timeout: 300_000,
  onlyIn: "largest cluster",
  async run(cluster, record) {
    let best = 0;
    for (const rate of rates) {
      const { lastAfter, lost } = await runBurst(cluster, rate);
      if (lost < losslessThreshold) best = Math.max(best, rate);
      const variant = `${rate}/s`;
      record([
        { metric: "lost", variant, value: lost },
        { metric: "drained", variant, value: lastAfter / 1_000 },
      ]);
    }
    record([{ metric: "withoutLoss", value: best }]);
  },
};

/** Returns the percentage of lost deliveries and the time from the start to the last delivery. */
async function runBurst(
  cluster: BenchCluster,
  rate: number,
): Promise<{ readonly lost: number; readonly lastAfter: number }> {
  const { agents, seed } = cluster;
  const total = (rate * burstMillis) / 1_000;
  const expectedDeliveries = total * agents.length;
  const seen = new Map(agents.map(({ name }) => [name, new Uint8Array(total)]));
  let arrived = 0;
  let lastAt = 0;
  const stop = await watchEvents(cluster, `burst${rate}`, (viewer, index, at) => {
    const marks = seen.get(viewer);
    if (marks?.[index] !== 0) return;
    marks[index] = 1;
    arrived += 1;
    lastAt = at;
  });
  const startedAt = performance.now();
  for (let sent = 0; sent < total;) {
    const now = performance.now() - startedAt;
    const dueCount = Math.min(total, Math.ceil((now * rate) / 1_000));
    for (; sent < dueCount; sent += 1) {
      // Do not wait for the RPC. If an overloaded agent drops the event, it shows up as lost.
      void seed.client.userEvent(`burst${rate}-${sent}`, new Uint8Array(0), false).catch(() => {});
    }
    await pause(5);
  }
  const end = performance.now();
  const isOver = (): boolean => {
    const now = performance.now();
    return (
      arrived === expectedDeliveries ||
      now - Math.max(lastAt, end) > quietMillis ||
      now - end > drainTimeout
    );
  };
  while (!isOver()) await pause(20);
  await stop();
  return { lost: 100 * (1 - arrived / expectedDeliveries), lastAfter: lastAt - startedAt };
}
