import { describe, expect, test, vi } from "vitest";
import { RecordBarrier } from "../../../../src/handlers/dispatch/record-barrier.ts";
import { query, userEvent } from "../../../support/handlers/handler-events.ts";
import { createTestHub } from "../../../support/handlers/handler-scripts.ts";
import { VirtualHost } from "../../../support/lb/virtual-host.ts";

function createBarrier() {
  const host = new VirtualHost();
  const barrier = new RecordBarrier((delay, run) => host.after(delay, run));
  const started = [];
  const start = async (name, ...writes) => {
    await barrier.waitFor(writes.map((write) => write.promise));
    started.push(name);
  };
  const startedAfter = async (time) => {
    await host.advance(time);
    return started.splice(0);
  };
  return { start, startedAfter };
}

test("starts a script when all its records are written", async () => {
  const { start, startedAfter } = createBarrier();
  const [journal, snapshot] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  void start("a", journal, snapshot);
  journal.resolve();
  expect(await startedAfter(500)).toEqual([]);
  snapshot.resolve();
  expect(await startedAfter(1)).toEqual(["a"]);
});

test("delays scripts for one second per stall", async () => {
  const { start, startedAfter } = createBarrier();
  const stalled = Promise.withResolvers<void>();
  void start("a", stalled);
  expect(await startedAfter(900)).toEqual([]);
  void start("b", stalled);
  expect(await startedAfter(101)).toEqual(["a", "b"]);
  void start("c", Promise.withResolvers<void>());
  expect(await startedAfter(1)).toEqual(["c"]);
  stalled.resolve();
  await startedAfter(1);
  void start("d", Promise.withResolvers<void>());
  expect(await startedAfter(999)).toEqual([]);
});

describe("in the script runner", () => {
  test.for(["snapshot", "journal"])(
    "a user event waits for the %s, and still runs if the agent stops meanwhile",
    async (file) => {
      const write = Promise.withResolvers<void>();
      const environment = vi.fn(() => ({}));
      const pendingSnapshotWrite = () => (file === "snapshot" ? write.promise : undefined);
      const { hub } = createTestHub(["user=true"], { environment, pendingSnapshotWrite });
      if (file === "journal")
        vi.spyOn(hub.journal, "pendingWrite", "get").mockReturnValue(write.promise);
      hub.dispatch(userEvent("deploy"));
      await expect.poll(() => hub.journal.runs()).toHaveLength(1);
      expect(environment).not.toHaveBeenCalled();
      const stopped = hub.stop();
      write.resolve();
      await stopped;
      expect(hub.journal.runs()[0]?.end?.result).toBe("ok");
    },
  );
});

test("a library listener gets a user event after its clock is written, and later events behind it", async () => {
  const write = Promise.withResolvers<void>();
  const { hub } = createTestHub([], { pendingSnapshotWrite: () => write.promise });
  const [all, queries] = [[], []];
  hub.subscribe("*", ({ kind }) => all.push(kind));
  hub.subscribe("query", ({ kind }) => queries.push(kind));
  hub.dispatch(userEvent("deploy"));
  hub.dispatch(query("load"));
  expect([all, queries]).toEqual([[], ["query"]]);
  const stopped = hub.stop();
  setImmediate(write.resolve);
  await stopped;
  expect(all).toEqual(["user", "query"]);
});

test("a client of an agent process gets a user event at once", () => {
  const pendingSnapshotWrite = () => Promise.withResolvers<void>().promise;
  const { hub } = createTestHub([], { ownsProcess: true, pendingSnapshotWrite });
  const sink = vi.fn();
  hub.subscribe("*", sink);
  hub.dispatch(userEvent("deploy"));
  expect(sink).toHaveBeenCalledOnce();
});
