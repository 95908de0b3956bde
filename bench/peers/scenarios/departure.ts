import { pause, pollUntil } from "#kit/waiting.js";
import type { Group } from "../group.js";
import type { ChangeKind } from "../member-watch.js";

/** How the rest of the cluster observed a departure. */
export interface Departure {
  /** Time in ms until each peer noticed, in ascending order. */
  readonly seenAfter: readonly number[];
  /** Number of `leave` and `failed` events that the peers logged. */
  readonly taken: Readonly<Record<Exclude<ChangeKind, "join">, number>>;
  /** Time until the process exited. */
  readonly goneAfter: number;
}

/** Time for the gossip about the departure to die down. */
const quietMillis = 2_000;

/** Sends `signal` to one agent and waits until all other agents have noticed its departure. */
export async function depart(
  group: Group,
  signal: "SIGKILL" | "SIGINT",
  limit: number,
): Promise<Departure> {
  const agent = group.takeOne();
  const seen = new Map<string, number>();
  const taken = { leave: 0, failed: 0 };
  const stop = group.watch.listen(({ at, kind, member, viewer }) => {
    if (member !== agent.name || viewer === agent.name || kind === "join") return;
    // Count every event. Reporting a failure and correcting it later is still an error.
    taken[kind] += 1;
    if (!seen.has(viewer)) seen.set(viewer, at);
  });
  try {
    const begin = performance.now();
    agent.signal(signal);
    const gone = agent.ended.then(() => performance.now() - begin);
    const others = group.agents.length;
    if (!(await pollUntil(() => seen.size >= others, limit))) {
      throw new Error(`${others - seen.size} of ${others} did not notice within ${limit} ms`);
    }
    const goneAfter = await gone;
    await pause(quietMillis);
    const seenAfter = [...seen.values()].map((at) => at - begin);
    return { seenAfter: seenAfter.sort((one, other) => one - other), taken, goneAfter };
  } finally {
    stop();
    await agent.end();
  }
}
