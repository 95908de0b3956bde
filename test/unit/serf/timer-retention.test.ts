import { expect, test } from "vitest";
import { hours } from "../../../src/base/units.ts";
import type { StreamId } from "../../../src/swim/host.ts";
import { makeQueryParams, QueryRecorder } from "../../support/cluster/query-recorder.ts";
import { SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { address, makeAliveMessage, SwimHarness } from "../../support/cluster/swim-host.ts";

const operations = 2_000;

/** Far fewer timers than one per operation, and enough for the periodic tasks. */
const maxTimers = 100;

test("releases the timer of a query that is ended before its deadline", () => {
  const { serf } = new SerfCluster().add("a");
  const recorder = new QueryRecorder();
  for (let count = 0; count < operations; count += 1) {
    serf.query(0, makeQueryParams({ timeout: hours(1) }), recorder).end(0);
  }
  expect(recorder.done).toHaveLength(operations);
  expect(serf.resourceCounts().timers).toBeLessThan(maxTimers);
});

test("releases the timer of a stream that the peer closes", () => {
  const { host, swim } = SwimHarness.started();
  for (let count = 0; count < operations; count += 1) {
    const stream = swim.streams.accept(0, address("10.9.9.9:40000")) as StreamId;
    swim.streams.handleClose(0, stream, undefined);
  }
  expect(host.timers.length).toBeLessThan(maxTimers);
});

test("releases the timers of a suspicion that is refuted", () => {
  const node = SwimHarness.started();
  for (const name of ["m2", "m3", "m4", "m5"])
    node.receive("10.0.0.2:7946", makeAliveMessage(name));
  for (let incarnation = 1; incarnation <= operations; incarnation += 1) {
    const suspect = { kind: "suspect", node: "m2", incarnation } as const;
    const refutation = makeAliveMessage("m2", { incarnation: incarnation + 1 });
    node.receive(
      "10.0.0.3:7946",
      { ...suspect, from: "m3" },
      { ...suspect, from: "m4" },
      refutation,
    );
  }
  expect(node.swim.counters.suspectClaims).toBe(operations);
  expect(node.host.timers.length).toBeLessThan(maxTimers);
});
