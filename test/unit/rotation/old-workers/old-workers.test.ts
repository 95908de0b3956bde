import { describe, expect, test, vi } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import type { DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import type { LiveServer } from "../../../../src/rotation/model/live-state.ts";
import { endDrain, type WorkerActivity } from "../../../../src/rotation/old-workers/old-worker.ts";
import { OldWorkerTracker } from "../../../../src/rotation/old-workers/old-worker-tracker.ts";
import { parseTcpTraffic } from "../../../../src/rotation/old-workers/socket-control.ts";
import {
  type ClientRules,
  deriveActivity,
  isIdleClient,
} from "../../../../src/rotation/old-workers/socket-workers.ts";
import type { TcpConnection } from "../../../../src/system/network/tcp-connections.ts";

function createServer(number: number, pool = "web"): LiveServer {
  const address = { ip: `10.0.0.${number}`, port: 80, name: `s${number}`, node: `web${number}` };
  return { pool, ...address, weight: 1, state: "ready", up: true, inUse: 0 };
}

const [web1, web2] = [createServer(1), createServer(2)];

const remedies = {
  deadline: "the deadline",
  requests: "grant privileges",
  idleTimeouts: "the idle timeout",
};

/** Returns a worker that cannot be closed or stopped. Without `activity`, it cannot be inspected. */
function createWorker(id: string, activity?: Partial<WorkerActivity>, isServing = false) {
  const no = () => false;
  const idle = {
    listConnections: () => [],
    mayAccept: no,
    mayRoute: no,
    hasQueuedRequest: no,
    servesOnly: no,
  };
  return {
    id,
    label: `worker ${id}`,
    readActivity: vi.fn(async () => {
      if (activity === undefined) throw new OperatorError("no response");
      return { ...idle, ...activity };
    }),
    close: vi.fn(async () => {}),
    closeIdleClients: vi.fn(async () => {}),
    isIdle: async () => false,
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
    const { servers } = await new OldWorkerTracker(remedies).inspect(generations, [], [web2]);
    expect([...servers.values()]).toMatchObject([
      { server: web1, connections: new Set(["a", "b"]), canSend: false, isUnknown: false },
    ]);
    expect(generations[2]?.workers[0]?.readActivity).not.toHaveBeenCalled();
  });

  test("assumes that a worker that cannot be inspected uses its servers", async () => {
    const generations = [{ workers: [createWorker("1")], ...having(web1) }];
    const usage = await new OldWorkerTracker(remedies).inspect(generations, [], [web2]);
    expect([...usage.servers.values()]).toMatchObject([{ server: web1, isUnknown: true }]);
    expect(usage.served).toEqual([{ ...web2, isMissingInOldWorkers: true }]);
  });

  test("tracks a closed server again in a later worker with the same ID", async () => {
    const tracker = new OldWorkerTracker(remedies);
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
    const tracker = new OldWorkerTracker(remedies);
    tracker.recordReload(toState(["a"]), []);
    tracker.recordReload(toState(hosts), ["1"]);
    const generations = [{ workers: [createWorker("1", activity)], ...having(web1) }];
    const usage = await tracker.inspect(generations, [], served);
    const missing = usage.served.filter((server) => server.isMissingInOldWorkers);
    expect(missing.map(({ pool }) => pool)).toEqual(expected);
  });
});

describe("the deadline of a drain, if nothing can be closed", () => {
  const connected = { listConnections: () => ["a"] };
  const dedicated = { ...connected, servesOnly: () => true };
  const queued = { ...accepting, hasQueuedRequest: () => true };
  const hiding = { mayRoute: () => true };

  test.for([
    ["no clients", "clients", {}, undefined],
    ["clients that may send a request", "clients", accepting, "warning"],
    ["clients that may hide a request", "clients", hiding, "warning"],
    ["unknown clients", "clients", undefined, "warning"],
    ["a queued request", "clients", queued, "failure"],
    ["a request in flight", "clients", connected, "failure"],
    ["a request to a failed server", "connections", connected, undefined],
    ["clients that may reach a former primary", "worker", hiding, "failure"],
    ["unknown clients beside a former primary", "worker", undefined, "failure"],
  ] as const)("judges a worker with %s", async ([, scope, activity, outcome]) => {
    const worker = createWorker("7", activity);
    const expected = {
      warning:
        /worker 7.*; for a long request to any server, raise the deadline; for an idle client, set the idle timeout below/,
      failure:
        scope === "worker"
          ? /worker 7[^;]*; grant privileges$/
          : /worker 7.*; for a long request, raise the deadline; for a stream or an idle connection, grant privileges$/,
    };
    expect(await endDrain([{ worker, server: web1 }], scope, remedies)).toEqual({
      closed: 0,
      ...(outcome && { [outcome]: expect.stringMatching(expected[outcome]) }),
    });
  });

  test("fails for a request in one worker although another only deserves a warning", async () => {
    const workers = [createWorker("1", accepting), createWorker("2", connected)];
    const targets = workers.map((worker) => ({ worker, server: web1 }));
    expect((await endDrain(targets, "clients", remedies)).failure).toContain("worker 2");
  });

  test("ignores the queue and the clients of a worker that has disabled the server", async () => {
    const worker = createWorker("7", queued);
    const server = { ...web1, isInMaintenance: true };
    expect(await endDrain([{ worker, server }], "clients", remedies)).toEqual({ closed: 0 });
    expect(worker.closeIdleClients).not.toHaveBeenCalled();
  });

  test.for([true, false])(
    "stops a worker if it is %s that all its clients are idle",
    async (isIdle) => {
      const worker = { ...createWorker("7", accepting), isIdle: async () => isIdle };
      await endDrain([{ worker, server: web1 }], "clients", remedies);
      expect(worker.close).toHaveBeenCalledExactlyOnceWith(web1, false);
      expect(worker.closeIdleClients).toHaveBeenCalledOnce();
      expect(worker.findProcess).toHaveBeenCalledTimes(Number(isIdle));
    },
  );

  test.for([
    ["a former primary", "worker", hiding, false, true],
    ["a guessed former primary that it is connected to", "worker", connected, true, true],
    ["a guessed former primary", "worker", accepting, true, false],
    ["its only server", "clients", dedicated, false, true],
    ["one of its servers", "clients", connected, false, false],
    ["a failed server", "connections", dedicated, false, false],
    ["a former primary if it cannot be inspected", "worker", undefined, false, false],
  ] as const)("stops a worker or leaves it running for %s", async (row) => {
    const [, scope, activity, isGuessed, isStopped] = row;
    const worker = createWorker("7", activity);
    await endDrain([{ worker, server: { ...web1, isGuessed } }], scope, remedies);
    expect(worker.findProcess).toHaveBeenCalledTimes(isStopped ? 1 : 0);
    expect(worker.close).toHaveBeenCalledTimes(activity === undefined ? 0 : 1);
  });

  test("leaves a worker alone if it turns out to be serving", async () => {
    const worker = createWorker("7", dedicated, true);
    const { failure } = await endDrain([{ worker, server: web1 }], "worker", remedies);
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
  const answered = (sent: number, received: number): string =>
    `bytes_acked:38 bytes_received:27 segs_in:5 lastsnd:${sent} lastrcv:${received}`;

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

  test.for([
    ["has never been used", "segs_in:2 lastsnd:9 lastrcv:9", 1, false, true],
    [
      "has been greeted by a server",
      "bytes_acked:9 segs_in:2 lastsnd:9 lastrcv:9",
      1,
      false,
      false,
    ],
    [
      "has sent part of a request",
      "bytes_received:8 segs_in:3 lastsnd:5000 lastrcv:5000",
      0,
      true,
      false,
    ],
    ["has had its response", answered(5000, 5000), 0, true, true],
    ["has just had a response", answered(0, 0), 0, true, false],
    ["has sent its next request", answered(5000, 2000), 0, true, false],
    ["may be receiving a stream", answered(5000, 5000), 1, true, false],
    ["may be waiting for the proxy itself", answered(5000, 5000), 0, false, false],
    ["has no statistics", "", 0, true, false],
  ] as const)("tell whether a client that %s is idle", (row) => {
    const [, info, requests, canCloseClients, expected] = row;
    const output = `State Recv-Q\nESTAB 0 0 10.0.0.9:80 10.0.0.8:4000 ino:77 sk:1\n\t ts ${info}\n`;
    const sockets = { clients: [client, client], outgoing: Array(requests).fill(request) };
    const rules = { isMultiplexed: () => false, isPersistent: () => false, canCloseClients };
    expect(isIdleClient(parseTcpTraffic(output).get("77"), sockets, rules)).toBe(expected);
  });
});

test.for([
  { what: "can close", close: async () => {}, closed: 1 },
  { what: "must leave alone", close: undefined, closed: 0 },
])("counts $closed for an ended connection that a drain $what", async ({ close, closed }) => {
  const connections = ["a"];
  const worker = { ...createWorker("1", { listConnections: () => connections.splice(0) }), close };
  expect(await endDrain([{ worker, server: web1 }], "clients", remedies)).toEqual({ closed });
});
