import { expect, test } from "vitest";
import type { LiveServer } from "../../src/lb/model.js";
import type { NginxWorker } from "../../src/lb/nginx/installation.js";
import { WorkerConfigTracker } from "../../src/lb/nginx/loaded.js";
import type { StateStore } from "../../src/lb/proxy.js";

function noted(): StateStore {
  const kept = new Map<string, string>();
  return {
    read: (key) => JSON.parse(kept.get(key) ?? "null") as unknown,
    write: (key, value) => void kept.set(key, JSON.stringify(value)),
  };
}

function served(node: string): LiveServer {
  const ip = `10.0.0.${node.slice(3)}`;
  const usual = { pool: "web", port: 80, weight: 1, state: "ready", up: true, inUse: 0 } as const;
  return { ...usual, name: `${ip}:80`, node, ip };
}

const worker = (pid: number, finishes = false): NginxWorker => ({
  pid,
  id: `${pid}-1`,
  isShuttingDown: finishes,
});

function loaded(generation: string, workers: readonly NginxWorker[], ...nodes: string[]) {
  return { generation, workers: workers.map(({ id }) => id), servers: nodes.map(served) };
}

test("finds the loaded config after a gossipd restart while one recorded worker is active", () => {
  const notes = noted();
  new WorkerConfigTracker(notes).record(loaded("one", [worker(1), worker(2)], "web1"));
  const later = new WorkerConfigTracker(notes);
  // A worker that replaces a crashed one has the same configuration.
  expect(later.find([worker(2), worker(3)])).toEqual(loaded("one", [worker(1), worker(2)], "web1"));
  expect(later.find([worker(2, true), worker(3)])).toBeUndefined();
  expect(later.find([{ ...worker(1), id: "1-99" }])).toBeUndefined();
});

test("reports servers of old workers as draining until those workers exit", () => {
  const notes = noted();
  const noting = new WorkerConfigTracker(notes);
  noting.record(loaded("one", [worker(1), worker(2)], "web1", "web2"));
  noting.record(loaded("two", [worker(3)], "web2", "web3"));
  noting.record(loaded("three", [worker(4)], "web3"));
  const current = [served("web3")];
  const drained = (...workers: NginxWorker[]) =>
    new WorkerConfigTracker(notes)
      .drainingServers(workers, current)
      .map(({ node, state, inUse }) => `${node} ${state} ${inUse}`);
  expect(drained(worker(1, true), worker(2, true), worker(3, true), worker(4))).toEqual([
    "web1 drain 2",
    "web2 drain 3",
  ]);
  expect(drained(worker(3, true), worker(4))).toEqual(["web2 drain 1"]);
  expect(drained(worker(4))).toEqual([]);
  expect(JSON.stringify(notes.read("nginx"))).not.toContain("web1");
});

test("tracks at most 32 old worker generations", () => {
  const notes = noted();
  const noting = new WorkerConfigTracker(notes);
  for (let pid = 1; pid <= 100; pid += 1) noting.record(loaded("one", [worker(pid)], "web1"));
  const { earlier } = notes.read("nginx") as { earlier: unknown[] };
  expect(earlier).toHaveLength(32);
});

test.for([
  null,
  7,
  { current: 7, earlier: 7 },
  { current: { workers: ["1-1"], servers: 7 }, earlier: [7, null, {}] },
  { current: { workers: ["1-1"], servers: [{ pool: "web", ip: "0.0.0.0" }, null] } },
])("ignores the corrupt stored state %j", (kept) => {
  const noting = new WorkerConfigTracker({ read: () => kept, write: () => {} });
  expect(noting.find([worker(1)])?.servers ?? []).toEqual([]);
  expect(noting.drainingServers([worker(1, true)], [])).toEqual([]);
});
