import { pause, pollUntil } from "../../../test/support/harness/waiting.ts";
import type { BenchCluster } from "../bench-cluster.ts";
import type { ChangeKind } from "../member-watcher.ts";

/** How the rest of the cluster observed a departure. */
export interface Departure {
  /** Time in ms until each peer noticed, in ascending order. */
  readonly seenAfter: readonly number[];
  /** Number of `leave` and `failed` events that the peers logged. */
  readonly eventCounts: Readonly<Record<Exclude<ChangeKind, "join">, number>>;
  /** Time until the process exited. */
  readonly exitedAfter: number;
}

/** Time for the gossip about the departure to die down. */
const quietMillis = 2_000;

/** Sends `signal` to one agent and waits until all other agents have noticed its departure. */
export async function measureDeparture(
  cluster: BenchCluster,
  signal: "SIGKILL" | "SIGINT",
  limit: number,
): Promise<Departure> {
  const agent = cluster.removeLast();
  const seen = new Map<string, number>();
  const eventCounts = { leave: 0, failed: 0 };
  const stop = cluster.watch.listen(({ at, kind, member, viewer }) => {
    if (member !== agent.name || viewer === agent.name || kind === "join") return;
    // Count every event. Reporting a failure and correcting it later is still an error.
    eventCounts[kind] += 1;
    if (!seen.has(viewer)) seen.set(viewer, at);
  });
  try {
    const startedAt = performance.now();
    agent.signal(signal);
    const exited = agent.ended.then(() => performance.now() - startedAt);
    const peerCount = cluster.agents.length;
    if (!(await pollUntil(() => seen.size >= peerCount, limit))) {
      throw new Error(
        `${peerCount - seen.size} of ${peerCount} agents did not detect the departure within ${limit} ms`,
      );
    }
    const exitedAfter = await exited;
    await pause(quietMillis);
    const seenAfter = [...seen.values()].map((at) => at - startedAt);
    return { seenAfter: seenAfter.sort((a, b) => a - b), eventCounts, exitedAfter };
  } finally {
    stop();
    await agent.end();
  }
}
