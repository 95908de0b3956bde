import { expect, test } from "vitest";
import type { LiveServer } from "../../src/lb/model.js";
import type { NginxWorker } from "../../src/lb/nginx/installation.js";
import { WorkerConfigTracker } from "../../src/lb/nginx/worker-config-tracker.js";
import type { StateStore } from "../../src/lb/proxy.js";

function createJsonStore(): StateStore {
  const stored = new Map<string, string>();
  return {
    read: (key) => JSON.parse(stored.get(key) ?? "null") as unknown,
    write: (key, value) => void stored.set(key, JSON.stringify(value)),
  };
}

function liveServer(node: string): LiveServer {
  const ip = `10.0.0.${node.slice(3)}`;
  const usual = { pool: "web", port: 80, weight: 1, state: "ready", up: true, inUse: 0 } as const;
  return { ...usual, name: `${ip}:80`, node, ip };
}

const worker = (pid: number, isShuttingDown = false): NginxWorker => ({
  pid,
  id: `${pid}-1`,
  isShuttingDown,
});

function loadedConfig(generation: string, workers: readonly NginxWorker[], ...nodes: string[]) {
  return { generation, workers: workers.map(({ id }) => id), servers: nodes.map(liveServer) };
}

test("identifies the config that nginx has loaded after a gossipd restart if a previously recorded worker is still active", () => {
  const stateStore = createJsonStore();
  new WorkerConfigTracker(stateStore).record(loadedConfig("one", [worker(1), worker(2)], "web1"));
  const restarted = new WorkerConfigTracker(stateStore);
  // A worker that replaces a crashed one has the same configuration.
  expect(restarted.find([worker(2), worker(3)])).toEqual(
    loadedConfig("one", [worker(1), worker(2)], "web1"),
  );
  expect(restarted.find([worker(2, true), worker(3)])).toBeUndefined();
  expect(restarted.find([{ ...worker(1), id: "1-99" }])).toBeUndefined();
});

test("reports servers of old workers as draining until those workers exit", () => {
  const stateStore = createJsonStore();
  const tracker = new WorkerConfigTracker(stateStore);
  tracker.record(loadedConfig("one", [worker(1), worker(2)], "web1", "web2"));
  tracker.record(loadedConfig("two", [worker(3)], "web2", "web3"));
  tracker.record(loadedConfig("three", [worker(4)], "web3"));
  const current = [liveServer("web3")];
  const draining = (...workers: NginxWorker[]) =>
    new WorkerConfigTracker(stateStore)
      .drainingServers(workers, current)
      .map(({ node, state, inUse }) => `${node} ${state} ${inUse}`);
  expect(draining(worker(1, true), worker(2, true), worker(3, true), worker(4))).toEqual([
    "web1 drain 2",
    "web2 drain 3",
  ]);
  expect(draining(worker(3, true), worker(4))).toEqual(["web2 drain 1"]);
  expect(draining(worker(4))).toEqual([]);
  expect(JSON.stringify(stateStore.read("nginx"))).not.toContain("web1");
});

test("tracks at most 32 old worker generations", () => {
  const stateStore = createJsonStore();
  const tracker = new WorkerConfigTracker(stateStore);
  for (let pid = 1; pid <= 100; pid += 1)
    tracker.record(loadedConfig("one", [worker(pid)], "web1"));
  const { earlier } = stateStore.read("nginx") as { earlier: unknown[] };
  expect(earlier).toHaveLength(32);
});

test.for([
  null,
  7,
  { current: 7, earlier: 7 },
  { current: { workers: ["1-1"], servers: 7 }, earlier: [7, null, {}] },
  { current: { workers: ["1-1"], servers: [{ pool: "web", ip: "0.0.0.0" }, null] } },
])("ignores the corrupt stored state %j", (stored) => {
  const tracker = new WorkerConfigTracker({ read: () => stored, write: () => {} });
  expect(tracker.find([worker(1)])?.servers ?? []).toEqual([]);
  expect(tracker.drainingServers([worker(1, true)], [])).toEqual([]);
});
