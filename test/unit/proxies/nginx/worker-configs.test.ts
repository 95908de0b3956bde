import { expect, test } from "vitest";
import type { NginxWorker } from "../../../../src/proxies/nginx/processes.ts";
import { WorkerConfigTracker } from "../../../../src/proxies/nginx/worker-config-tracker.ts";
import type { LiveServer } from "../../../../src/rotation/model/live-state.ts";
import type { StateStore } from "../../../../src/rotation/model/state-store.ts";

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

/** Returns the members and the workers of each old config that one of the workers `pids` runs. */
function listPrevious(tracker: WorkerConfigTracker, ...pids: number[]): string[] {
  return tracker
    .listPrevious((id) => pids.some((pid) => worker(pid).id === id))
    .map(({ servers, workers }) => `${servers.map(({ node }) => node)} ${workers}`);
}

test("lists the configs of old workers until those workers exit", () => {
  const stateStore = createJsonStore();
  const tracker = new WorkerConfigTracker(stateStore);
  tracker.record(loadedConfig("one", [worker(1), worker(2)], "web1", "web2"));
  tracker.record(loadedConfig("two", [worker(3)], "web2", "web3"));
  tracker.record(loadedConfig("three", [worker(4)], "web3"));
  const restarted = new WorkerConfigTracker(stateStore);
  expect(listPrevious(restarted, 2, 3)).toEqual(["web1,web2 1-1,2-1", "web2,web3 3-1"]);
  expect(listPrevious(restarted, 3)).toEqual(["web2,web3 3-1"]);
  expect(JSON.stringify(stateStore.read("nginx"))).not.toContain("web1");
});

test("assumes that an untracked old worker has the previously active servers", () => {
  const tracker = new WorkerConfigTracker(createJsonStore());
  const workers = [worker(1, true), worker(2)];
  tracker.record(loadedConfig("two", [worker(2)], "web2"), workers, [liveServer("web1")]);
  expect(listPrevious(tracker, 1)).toEqual(["web1 1-1"]);
});

test("merges the oldest worker generations beyond 32 without losing their servers", () => {
  const stateStore = createJsonStore();
  const tracker = new WorkerConfigTracker(stateStore);
  for (let pid = 1; pid <= 100; pid += 1)
    tracker.record(loadedConfig("one", [worker(pid)], pid === 1 ? "web1" : "web2"));
  const { earlier } = stateStore.read("nginx") as { earlier: unknown[] };
  expect(earlier).toHaveLength(32);
  expect(listPrevious(tracker, 1)).toEqual([expect.stringMatching(/^web1,web2 1-1,/)]);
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
  expect(listPrevious(tracker, 1)).toEqual([]);
});
