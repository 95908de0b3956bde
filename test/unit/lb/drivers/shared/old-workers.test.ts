import { describe, expect, test, vi } from "vitest";
import { OperatorError } from "../../../../../src/base/errors.js";
import {
  closeWorkerConnections,
  type WorkerActivity,
} from "../../../../../src/lb/drivers/shared/old-worker.js";
import { OldWorkerTracker } from "../../../../../src/lb/drivers/shared/old-worker-tracker.js";
import {
  type ClientRules,
  deriveActivity,
} from "../../../../../src/lb/drivers/shared/socket-workers.js";
import type { DesiredState } from "../../../../../src/lb/model/desired-state.js";
import type { LiveServer } from "../../../../../src/lb/model/live-state.js";
import type { TcpConnection } from "../../../../../src/system/tcp-connections.js";

function createServer(number: number, pool = "web"): LiveServer {
  const address = { ip: `10.0.0.${number}`, port: 80, name: `s${number}`, node: `web${number}` };
  return { pool, ...address, weight: 1, state: "ready", up: true, inUse: 0 };
}

const [web1, web2] = [createServer(1), createServer(2)];

/** Returns a worker that cannot be closed or stopped. Without `activity`, it cannot be inspected. */
function createWorker(id: string, activity?: Partial<WorkerActivity>, isServing = false) {
  const no = () => false;
  const idle = { listConnections: () => [], mayAccept: no, mayRoute: no, servesOnly: no };
  return {
    id,
    label: `worker ${id}`,
    readActivity: vi.fn(async () => {
      if (activity === undefined) throw new OperatorError("no response");
      return { ...idle, ...activity };
    }),
    close: vi.fn(async () => {}),
    // Stopping a worker starts with this lookup, and failing it keeps any signal from being sent.
    findProcess: vi.fn(async () => undefined),
    isServing: async () => isServing,
  };
}

const having = (...servers: LiveServer[]) => ({ servers, countable: servers });
const accepting = { mayAccept: () => true, mayRoute: () => true };

describe("tracking old workers", () => {
  test("adds up several generations, and counts a shared connection once", async () => {
    const generations = [
      { workers: [createWorker("1", { listConnections: () => ["a", "b"] })], ...having(web1) },
      { workers: [createWorker("2", { listConnections: () => ["b"] })], ...having(web1, web2) },
      { workers: [createWorker("3", accepting)], ...having(web2) },
    ];
    const { servers } = await new OldWorkerTracker("").inspect(generations, [], [web2]);
    expect([...servers.values()]).toMatchObject([
      { server: web1, connections: new Set(["a", "b"]), canSend: false, isUnknown: false },
    ]);
    expect(generations[2]?.workers[0]?.readActivity).not.toHaveBeenCalled();
  });

  test("assumes that a worker that cannot be inspected uses its servers", async () => {
    const generations = [{ workers: [createWorker("1")], ...having(web1) }];
    const usage = await new OldWorkerTracker("").inspect(generations, [], [web2]);
    expect([...usage.servers.values()]).toMatchObject([{ server: web1, isUnknown: true }]);
    expect(usage.served).toEqual([{ ...web2, isMissingInOldWorkers: true }]);
  });

  test("tracks a closed server again in a later worker with the same ID", async () => {
    const tracker = new OldWorkerTracker("");
    const generations = [{ workers: [createWorker("1", accepting)], ...having(web1) }];
    await tracker.inspect(generations, [], []);
    await tracker.close(web1, "connections");
    expect((await tracker.inspect(generations, [], [])).servers.size).toBe(0);
    await tracker.inspect([], ["1"], [web1]);
    expect((await tracker.inspect(generations, [], [])).servers.size).toBe(1);
  });

  test.for([
    ["a new pool", [web1, createServer(3, "api")], ["a"], accepting, ["api"]],
    ["a pool whose servers were all replaced", [web2], ["a"], accepting, ["web"]],
    ["a new host", [web1], ["a", "b"], accepting, ["web"]],
    ["an additional server", [web1, web2], ["a"], accepting, []],
    ["a new host if the worker takes no requests", [web1], ["b"], { mayRoute: () => true }, []],
  ] as const)("tells whether an old worker misroutes %s", async (row) => {
    const [, served, hosts, activity, expected] = row;
    const toState = (names: readonly string[]) =>
      ({ services: [{ name: "web", pool: "web", hosts: names }] }) as unknown as DesiredState;
    const tracker = new OldWorkerTracker("");
    tracker.recordReload(toState(["a"]), []);
    tracker.recordReload(toState(hosts), ["1"]);
    const generations = [{ workers: [createWorker("1", activity)], ...having(web1) }];
    const usage = await tracker.inspect(generations, [], served);
    const missing = usage.served.filter((server) => server.isMissingInOldWorkers);
    expect(missing.map(({ pool }) => pool)).toEqual(expected);
  });
});

describe("a worker whose connections cannot be closed", () => {
  const connected = { listConnections: () => ["a"] };
  const dedicated = { ...connected, servesOnly: () => true };

  test.for([
    ["a former primary", "worker", { mayRoute: () => true }, false, true],
    ["a guessed former primary that it is connected to", "worker", connected, true, true],
    ["a guessed former primary", "worker", accepting, true, false],
    ["its only server", "clients", dedicated, false, true],
    ["one of its servers", "clients", connected, false, false],
    ["a failed server", "connections", dedicated, false, false],
    ["a former primary if it cannot be inspected", "worker", undefined, false, false],
  ] as const)("is stopped or left running for %s", async (row) => {
    const [, scope, activity, isGuessed, isStopped] = row;
    const worker = createWorker("7", activity);
    const result = await closeWorkerConnections(
      [{ worker, server: { ...web1, isGuessed } }],
      scope,
    );
    expect(result).toEqual({ closed: 0, failure: expect.stringContaining("worker 7") });
    expect(worker.findProcess).toHaveBeenCalledTimes(isStopped ? 1 : 0);
    expect(worker.close).toHaveBeenCalledTimes(activity === undefined ? 0 : 1);
  });

  test("is left alone if it turns out to be serving", async () => {
    const worker = createWorker("7", dedicated, true);
    const { failure } = await closeWorkerConnections([{ worker, server: web1 }], "worker");
    expect(failure).toContain("worker 7");
    expect(worker.close).not.toHaveBeenCalled();
    expect(worker.findProcess).not.toHaveBeenCalled();
  });
});

describe("the sockets of an old worker", () => {
  const client = { pid: 7, unsentBytes: 0 } as TcpConnection;
  const download = { ...client, unsentBytes: 1 };
  const request = { ...client, remote: { ip: web1.ip, port: web1.port } };
  const yes = () => true;

  test.for<[string, TcpConnection[], TcpConnection[], Partial<ClientRules>, string]>([
    ["no connections", [], [], { isMultiplexed: yes, isPersistent: yes }, "only"],
    ["a client without an upstream connection", [client], [], {}, "accept route"],
    ["a proxied request", [client], [request], {}, "only"],
    ["a download from its own files", [download], [], {}, ""],
    ["a proxied download and another client", [download, client], [request], {}, "accept route"],
    ["an HTTP/2 client", [client], [request], { isMultiplexed: yes }, "route"],
    ["a busy keep-alive client", [client], [request], { isPersistent: yes }, "accept route only"],
    ["a QUIC listener", [], [], { hasHiddenClients: yes }, "route"],
    ["connections of unknown processes", [], [{ ...request, pid: undefined }], {}, "route"],
  ])("show what a worker with %s can do", ([, clients, outgoing, overrides, expected]) => {
    const rules = { isMultiplexed: () => false, isPersistent: () => false, canCloseClients: false };
    const activity = deriveActivity({ clients, outgoing }, { ...rules, ...overrides });
    const results = {
      accept: activity.mayAccept("web"),
      route: activity.mayRoute("web"),
      only: activity.servesOnly(web1),
    };
    const abilities = Object.entries(results).flatMap(([name, isAble]) => (isAble ? name : []));
    expect(abilities.join(" ")).toBe(expected);
  });
});
