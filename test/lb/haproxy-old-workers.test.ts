import { describe, expect, test, vi } from "vitest";
import type { HaproxyServer } from "../../src/lb/haproxy/haproxy-server.js";
import { closeOldWorkerConnections, type OldWorker } from "../../src/lb/haproxy/old-worker.js";
import { inferPoolServers } from "../../src/lb/haproxy/old-worker-servers.js";
import { SocketOldWorker } from "../../src/lb/haproxy/old-worker-sockets.js";
import { type ProcessEntry, readProcessEntrySync } from "../../src/system/processes.js";
import type { TcpConnection } from "../../src/system/tcp-connections.js";

const address = { ip: "10.0.0.1", port: 5432 };
const oldServer = { backend: "db", name: "s01", ...address, isInMaintenance: false };

test("closes only the sockets that are known to belong to the old worker", async () => {
  const rows = [7, undefined].map(
    (pid, index) => ({ pid, local: { ...address, port: index }, remote: address }) as TcpConnection,
  );
  const destroyTcpConnections = vi.fn(async () => {});
  const kernel = { listTcpConnections: async () => rows, destroyTcpConnections };
  await new SocketOldWorker(readProcessEntrySync("self") as ProcessEntry, kernel).closeSessions(
    oldServer,
  );
  expect(destroyTcpConnections).toHaveBeenCalledExactlyOnceWith([rows[0]]);
});

describe("a worker whose connections cannot be closed", () => {
  test.for([
    { isGuessed: false, sessions: 0, isNewest: false, isStopped: true },
    { isGuessed: true, sessions: 1, isNewest: false, isStopped: true },
    { isGuessed: true, sessions: 0, isNewest: false, isStopped: false },
    { isGuessed: false, sessions: 1, isNewest: true, isStopped: false },
  ])("is stopped only if it is old and known to use the server: %j", async (row) => {
    // Stopping a worker starts with this check, and failing it keeps any signal from being sent.
    const findProcess = vi.fn(async () => undefined);
    const close = vi.fn(async () => {});
    const activity = { countSessions: () => row.sessions, hasWaitingClients: () => true };
    const worker: OldWorker = {
      pid: 7,
      listServers: async () => undefined,
      readActivity: async () => ({ ...activity, sessionCount: 5 }),
      closeSessions: close,
      closeWaitingClients: close,
      findProcess,
      isNewest: async () => row.isNewest,
    };
    const server = { ...oldServer, isGuessed: row.isGuessed };
    const closing = closeOldWorkerConnections(worker, server, "worker");
    await expect(closing).rejects.toThrow("worker 7");
    expect(findProcess).toHaveBeenCalledTimes(row.isStopped ? 1 : 0);
    expect(close).toHaveBeenCalledTimes(row.isNewest ? 0 : 2);
  });
});

describe("the servers of a worker that cannot list them", () => {
  const pools = ["db", "read", "web"].map((pool) => ({ pool, backend: pool }));
  const live = (pool: string, state: HaproxyServer["state"]): HaproxyServer => ({
    ...{ pool, name: "s01", node: "db1", ...address },
    ...{ weight: 1, state, up: true, inUse: 0 },
  });
  const [primary, standby] = [live("db", "ready"), live("db", "maint")];
  const reader = live("read", "ready");

  test.each<[string, boolean, HaproxyServer[], HaproxyServer[], object[]]>([
    ["omit a standby that joined later", true, [], [standby], []],
    ["include a former primary", true, [primary], [], [{ isInMaintenance: false }]],
    [
      "include a standby as disabled if the worker was never observed",
      false,
      [standby],
      [standby],
      [{ isInMaintenance: true, isGuessed: true }],
    ],
    ["omit an address that another pool serves", true, [live("web", "ready")], [reader], []],
    ["omit a standby that another pool serves", true, [standby], [standby, reader], []],
    ["include a former primary that another pool serves", true, [primary], [reader], [{}]],
  ])("%s", (_, isObserved, servers, current, expected) => {
    const isExclusive = (pool: string) => pool === "db";
    expect(inferPoolServers({ servers, isObserved }, current, pools, isExclusive)).toMatchObject(
      expected,
    );
  });
});
