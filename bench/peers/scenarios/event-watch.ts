import type { BenchCluster } from "../bench-cluster.ts";

/** Called with the receiving agent, the numeric suffix of the event name, and the arrival time. */
export type EventSink = (viewer: string, number: number, at: number) => void;

/**
 * Subscribes to user events named `PREFIX-NUMBER` on every agent. Returns a function that
 * unsubscribes.
 */
export async function watchEvents(
  { agents }: BenchCluster,
  prefix: string,
  sink: EventSink,
): Promise<() => Promise<void>> {
  const start = `${prefix}-`;
  const streams = await Promise.all(
    agents.map(({ name: viewer, client }) =>
      client.stream("user", (event) => {
        if (event.kind !== "user" || !event.name.startsWith(start)) return;
        sink(viewer, Number(event.name.slice(start.length)), performance.now());
      }),
    ),
  );
  return async () => {
    await Promise.all(agents.map(({ client }, index) => client.stop(streams[index] ?? 0)));
  };
}
