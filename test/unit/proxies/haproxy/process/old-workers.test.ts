import { describe, expect, test } from "vitest";
import { CliOldWorker } from "../../../../../src/proxies/haproxy/process/old-worker-cli.ts";
import { inferPoolServers } from "../../../../../src/proxies/haproxy/process/old-workers.ts";
import type { HaproxyServer } from "../../../../../src/proxies/haproxy/runtime/live-server.ts";
import {
  parseShowProc,
  type RuntimeSocket,
} from "../../../../../src/proxies/haproxy/runtime/sockets.ts";
import { decodeLbConfig } from "../../../../../src/rotation/config/config-file.ts";
import { endDrain } from "../../../../../src/rotation/old-workers/old-worker.ts";

const address = { ip: "10.0.0.1", port: 5432 };

describe("an old worker behind the master CLI", () => {
  const server = { pool: "web", name: "s01", ...address };
  const session = (id: number, route: string, end: string) =>
    `0x${id}: proto=tcpv4 src=10.0.0.9:${id} ${route} ts=00 age=1s rq[f=0h] ${end} scb=[8,1h,fd=99] exp=`;
  const own = session(9, "fe=GLOBAL be=<NONE> srv=<none>", "scf=[8,200h,fd=6]");
  const on = (name: string, id: number, end = `scf=[8,80h,fd=${id}]`) =>
    session(id, `fe=fe be=web srv=${name}`, end);

  function open(lines: readonly string[], clients: number, sessions: number, files = "") {
    const responses: Record<string, string> = {
      "show info": "Pid: 7\nStart_time_sec: 1\nStopping: 1",
      "show sess": [...lines, own].join("\n"),
      "show stat -1 3 -1": `# pxname,svname,scur,qcur,b,c,d\nfe,FRONTEND,${clients},,,,\nweb,BACKEND,${sessions},,,,`,
      "show fd": files,
      "show servers state": "1\n# be_name srv_name",
    };
    const actions: string[] = [];
    const send = async (commands: readonly string[]) => {
      actions.push(...commands.filter((command) => !command.startsWith("show ")));
      return commands.map((command) => responses[command] ?? "");
    };
    const master = {
      state: async () => ({ master: 1, reloads: 1, failed: 0, worker: 8, oldWorkers: [7] }),
      worker: () => ({ send }) as unknown as RuntimeSocket,
    };
    const routes = {
      getBackend: (pool: string) => pool,
      canRouteTo: () => true,
      countsBusyClients: () => files !== "",
      needsClientList: () => files !== "",
    };
    // Resetting a client and stopping the worker both start with this lookup.
    const findProcess = async () => void actions.push("find process");
    return { worker: new CliOldWorker(7, master, routes, findProcess), actions, responses };
  }

  test.for([
    ["2.4", (fd: number) => `s0=[8,8h,fd=${fd},ex=]`],
    ["2.6", (fd: number) => `scf=[8,80h,fd=${fd}]`],
    ["3.0", (fd: number) => `scf=[8,80h,fd=${fd},rex=5s,wex=]`],
    ["3.5", (fd: number) => `scf=[8,80h,fd=1/${fd},rex=5s,wex=]`],
  ] as const)("tells two busy clients apart in the format of HAProxy %s", async ([, format]) => {
    const { worker } = open([on("s02", 1, format(11)), on("s02", 2, format(12))], 2, 2);
    const activity = await worker.readActivity();
    expect(activity.mayRoute("web")).toBe(false);
    expect(activity.listConnections({ ...server, name: "s02" })).toHaveLength(2);
  });

  test.for([
    ["an unknown descriptor format", [on("s02", 1, "scf=[8,80h,fd=a:1]")]],
    ["no descriptor", [on("s02", 1, "scf=[8,80h]")]],
    ["a truncated line", [on("s02", 1).slice(0, 50)]],
    ["an unknown line", [on("s02", 1), "stream 0x2 on web/s01"]],
    ["a missing line", []],
  ] as const)("does nothing to a worker whose session list has %s", async ([, lines]) => {
    const { worker, actions } = open(lines, 1, 1);
    const remedies = { requests: "wait", idleTimeouts: "" };
    expect(await endDrain([{ worker, server }], "worker", remedies)).toEqual({
      closed: 0,
      failure: "cannot list the connections of old HAProxy worker 7; wait",
    });
    expect(actions).toEqual([]);
  });

  test("shuts down a pending HTTP/2 stream, and not the other stream of its connection", async () => {
    const { worker, actions } = open([on("s02", 1), on("<none>", 2, "scf=[8,0h,fd=1]")], 1, 2);
    expect((await worker.readActivity()).mayRoute("web")).toBe(true);
    await worker.close(server, true);
    expect(actions).toEqual(["find process", "shutdown session 0x2"]);
  });

  test.for([
    ["mux=H1 .req.state=MSG_DONE .res.state=MSG_DATA", true],
    ["mux=H1 .req.state=MSG_DONE .res.state=MSG_RPBEFORE", false],
    ["mux=H1 .req.state=MSG_TUNNEL .res.state=MSG_TUNNEL", false],
    ["mux=H2 .maxid=1 .lastid=-1", true],
    ["mux=H2 .maxid=1 .lastid=2147483647", false],
  ] as const)("tells whether a busy client with %s can send another request", async (row) => {
    const files = `  1 : st=0x0 back=0 fam=ipv4 lport=80 rport=1 fe=fe ${row[0]} xprt=RAW`;
    const { worker } = open([on("s02", 1)], 1, 1, files);
    expect((await worker.readActivity()).mayRoute("web")).toBe(row[1]);
  });

  test("does not use the servers of an earlier process with the same PID", async () => {
    const { worker, responses } = open([], 0, 0);
    await worker.listServers();
    responses["show info"] = "Pid: 7\nStart_time_sec: 2\nStopping: 1";
    await expect(worker.readActivity()).rejects.toThrow("another process");
  });
});

test.for([
  ["# old workers\n7 worker 1 0d 2.6", [7]],
  ["# leaving workers\n7 worker 1 0d 2.6", [7]],
  ["# old workers\n1/7 worker 1 0d 2.6", undefined],
  ["# old workers\n7 wor", undefined],
] as const)("never overlooks the old worker in the process list %j", ([old, expected]) => {
  const list = `1 master 1 [failed: 0] 0d 2.6\n# workers\n8 worker 0 0d 2.6\n${old}`;
  expect(parseShowProc(list)?.oldWorkers).toEqual(expected);
});

describe("the servers of a worker that cannot list them", () => {
  const pools = ["db", "read", "web"].map((name) => ({
    name,
    members: "a=b",
    exclusive: name === "db",
  }));
  const balancers = [{ config: "/haproxy.cfg", pools }];
  const [config] = decodeLbConfig({ balancers }, "test").balancers;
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
    expect(inferPoolServers({ servers, isObserved }, current, config)).toMatchObject(expected);
  });
});
