import { describe, expect, test } from "vitest";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import { parseServerLines } from "../../../../../src/proxies/haproxy/config/server-lines.ts";
import {
  type HaproxyPoolLayout,
  observeHaproxy,
} from "../../../../../src/proxies/haproxy/runtime/observe.ts";
import {
  buildPoolLayouts,
  listRetiredLayouts,
} from "../../../../../src/proxies/haproxy/runtime/pool-layout.ts";
import { PoolReader } from "../../../../../src/proxies/haproxy/runtime/pool-reader.ts";
import { parseStatRows } from "../../../../../src/proxies/haproxy/runtime/responses.ts";
import type { BalancerConfig } from "../../../../../src/rotation/config/config.ts";
import { servicePoolPrefix } from "../../../../../src/rotation/config/service-pools.ts";
import { formatBlock } from "../../../../support/lb/haproxy-driver.ts";

const info =
  "Name: HAProxy\nVersion: 2.6.12\nPid: 17500\nUptime_sec: 3\nStart_time_sec: 1795294210";

/** Header captured from HAProxy 2.6.12. */
const stateHeader =
  "1\n# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight srv_iweight srv_time_since_last_change srv_check_status srv_check_result srv_check_health srv_check_state srv_agent_state bk_f_forced_id srv_f_forced_id srv_fqdn srv_port srvrecord srv_use_ssl srv_check_port srv_check_addr srv_agent_addr srv_agent_port";

function stateRow(name: string, ip: string, operation: number, admin: number): string {
  return `3 web 1 ${name} ${ip} ${operation} ${admin} 55 1 7 8 2 0 6 0 0 0 - 8080 - 0 0 - - 0`;
}

const statHeader = "# pxname,svname,qcur,qmax,scur,smax,check_desc,srv_icur,used_conn_cur,";

const pool: HaproxyPoolLayout = {
  ...{ pool: "users", backend: "web" },
  lines: parseServerLines([
    "server s01 10.0.0.1:8080 weight 55 # web1",
    "server s02 [2001:db8::2]:8080 weight 55 # web2",
    "server s03 127.0.0.1:1 disabled",
  ]),
};

/** Creates a fake socket. `respond` returns the responses that differ from an empty backend. */
function createSocket(respond: (command: string) => string | undefined) {
  const defaultResponse = (command: string) =>
    command === "show info" ? info : command.startsWith("show stat") ? statHeader : stateHeader;
  return {
    send: async (commands: readonly string[]) =>
      commands.map((command) => respond(command) ?? defaultResponse(command)),
  };
}

/** Like HAProxy with a frontend named "web", the socket finds the backend's stats only by its ID. */
function observe(states: readonly string[], stats: readonly string[] = [], pools = [pool]) {
  const responses: Record<string, string> = {
    "show servers state web": [stateHeader, ...states].join("\n"),
    "show stat 3 4 -1": [statHeader, ...stats].join("\n"),
  };
  return observeHaproxy(
    createSocket((command) => responses[command]),
    pools,
  );
}

test.for([
  ["no row", []],
  ["only the row of another backend", ["other,s01,0,0,0,9,,0,0,"]],
  ["an empty counter", ["web,s01,0,0,,9,,0,0,"]],
] as const)("reports an unknown load if the stats have %s", async ([, stats]) => {
  const { servers } = await observe([stateRow("s01", "10.0.0.1", 2, 8)], stats);
  expect(servers[0]?.hasUncountedConnections).toBe(true);
});

test("marks the connection count as incomplete if the stats come from another process", async () => {
  let infos = 0;
  const socket = createSocket((command) => {
    if (command === "show info") return `Pid: ${++infos}`;
    if (command.startsWith("show stat")) return `${statHeader}\nweb,s01,0,0,0,9,,0,0,`;
    return `${stateHeader}\n${stateRow("s01", "10.0.0.1", 2, 8)}`;
  });
  expect((await observeHaproxy(socket, [pool])).servers[0]?.hasUncountedConnections).toBe(true);
});

test.for([2, 16])(
  "reports the admin state %i, inherited from a tracked server, as a health status",
  async (bits) => {
    const { servers } = await observe([stateRow("s01", "10.0.0.1", 2, bits)]);
    expect(servers[0]).toMatchObject({ state: "ready", up: false });
  },
);

test("identifies the process by PID and start time", async () => {
  expect(await observe([])).toMatchObject({ process: "17500@1795294210", error: undefined });
});

test.for([
  [0, "ready"],
  [4, "ready"],
  [1, "maint"],
  [5, "maint"],
  [8, "drain"],
  [12, "drain"],
  [9, "maint"],
] as const)("maps srv_admin_state %i to %s", async ([bits, state]) => {
  expect((await observe([stateRow("s01", "10.0.0.1", 2, bits)])).servers[0]).toMatchObject({
    state,
  });
});

describe("observeHaproxy: servers", () => {
  test("maps a running HAProxy server to the member in the config file only if their addresses match", async () => {
    const { servers } = await observe([
      stateRow("s03", "10.0.0.3", 2, 4),
      stateRow("s02", "2001:db8:0::2", 2, 0),
      stateRow("s01", "10.0.0.1", 0, 0),
    ]);
    expect(servers.map(({ name, node, ip, up }) => [name, node, ip, up])).toEqual([
      ["s01", "web1", "10.0.0.1", false],
      ["s02", "web2", "2001:db8::2", true],
      ["s03", undefined, "10.0.0.3", true],
    ]);
  });

  test.for([
    ["active sessions", "web,s01,0,0,3,9,,0,0,", 3, 0],
    ["active and queued sessions", "web,s01,2,2,3,9,,0,3,", 5, 0],
    ["an in-use connection whose session has just ended", "web,s01,0,0,0,9,,0,1,", 1, 0],
    ["only idle connections", "web,s01,0,0,0,9,,4,0,", 0, 4],
    ["a description with commas", 'web,s01,0,0,3,9,"a,""b"",c",2,0,', 3, 2],
  ] as const)(
    "derives the in-use and idle counts from a row with %s",
    async ([, row, inUse, idle]) => {
      const [server] = (await observe([stateRow("s01", "10.0.0.1", 2, 0)], [row])).servers;
      expect(server).toMatchObject({ pool: "users", inUse, idle, weight: 55, unchangedFor: 7_000 });
    },
  );

  test("omits unmanaged servers outside the markers", async () => {
    const unmanaged = new Set(["sorry"]);
    const states = [stateRow("sorry", "10.0.0.9", 2, 0), stateRow("s01", "10.0.0.1", 2, 0)];
    const { servers } = await observe(states, [], [{ ...pool, unmanaged }]);
    expect(servers.map(({ name }) => name)).toEqual(["s01"]);
  });

  test("assigns servers in a shared backend to their own pools", async () => {
    const blocks = [
      formatBlock("users", "server s01 10.0.0.1:8080"),
      formatBlock("api", "server a01 10.0.0.8:80"),
    ];
    const config = new ParsedHaproxyConfig(`backend web\n${blocks.join("")}`);
    const locations = config.locatePools(["users", "api"], "haproxy.cfg", true);
    const states = [stateRow("a01", "10.0.0.8", 2, 0), stateRow("s01", "10.0.0.1", 2, 0)];
    const { servers } = await observe(states, [], [...buildPoolLayouts(locations)]);
    expect(servers.map((server) => [server.pool, server.name])).toEqual([
      ["api", "a01"],
      ["users", "s01"],
    ]);
  });

  test("does not give a retired service the servers of other pools in its backend", async () => {
    const retired = { pool: `${servicePoolPrefix}shop`, backend: "web", lines: [] };
    const config = { services: {} } as BalancerConfig;
    const layouts = [pool, ...listRetiredLayouts(config, [pool, retired], [pool])];
    const states = [stateRow("a01", "10.0.0.8", 2, 0), stateRow("s01", "10.0.0.1", 2, 0)];
    const { servers } = await observe(states, [], layouts);
    const names = servers.filter((server) => server.pool === retired.pool).map(({ name }) => name);
    expect(names).toEqual(["a01"]);
  });
});

test("returns no servers for a backend that the running process lacks", async () => {
  const socket = createSocket((command) =>
    command === "show info" ? info : "Can't find backend.",
  );
  expect(await observeHaproxy(socket, [pool])).toMatchObject({ error: undefined, servers: [] });
});

test.for([
  ["a response from a process that is not HAProxy", "show info", "hello"],
  ["an unsupported server state version", "show servers state web", "2\n# a b"],
  ["a permission error", "show servers state web", "Permission denied"],
] as const)("reports an error for %s", async ([, failing, response]) => {
  const socket = createSocket((command) => (command === failing ? response : undefined));
  await expect(observeHaproxy(socket, [pool])).rejects.toThrow("unexpected response");
});

test.for([
  ["a quoted cell", 'web,"1,2","a,""b""",', { pxname: "web", last_chk: 'a,"b"', addr: "" }],
  ["a truncated row", "web,1", { pxname: "", last_chk: "", addr: "" }],
] as const)("parseStatRows reads %s, and leaves an absent column empty", ([, line, row]) => {
  const response = `# pxname,skipped,last_chk,\n${line}`;
  expect(parseStatRows(response, ["pxname", "last_chk", "addr"])).toEqual([row]);
});

describe("PoolReader", () => {
  const api: HaproxyPoolLayout = { ...pool, pool: "api", backend: "api" };

  /** Reads `pools` once, and then drains the server that each of their backends has. */
  async function readBeforeDrain(pools: readonly HaproxyPoolLayout[]) {
    const haproxy = { pid: 1, adminState: 0 };
    const socket = createSocket((command) => {
      if (command === "show info") return `Pid: ${haproxy.pid}`;
      if (!command.startsWith("show servers")) return undefined;
      return `${stateHeader}\n${stateRow("s01", "10.0.0.1", 2, haproxy.adminState)}`;
    });
    const reader = new PoolReader();
    const read = async (...settled: string[]): Promise<readonly string[]> => {
      const { servers, skippedPools } = await reader.read(socket, pools, new Set(settled));
      return servers.map((it) => `${it.pool} ${it.state}${skippedPools?.has(it.pool) ? "?" : ""}`);
    };
    await read();
    haproxy.adminState = 8;
    return { haproxy, read };
  }

  test("takes a settled pool from the previous read, and says so", async () => {
    const { read } = await readBeforeDrain([pool, api]);
    expect(await read("users")).toEqual(["api drain", "users ready?"]);
    expect(await read("api")).toEqual(["api drain?", "users drain"]);
  });

  test("reads a settled pool from a new process", async () => {
    const { haproxy, read } = await readBeforeDrain([pool, api]);
    haproxy.pid = 2;
    expect(await read("users")).toEqual(["api drain", "users drain"]);
  });

  test("reads a settled pool that shares its backend with another", async () => {
    const { read } = await readBeforeDrain([pool, { ...api, backend: "web" }]);
    expect(await read("users")).toEqual(["api drain", "users drain"]);
  });

  test("does not reuse a read that another has overtaken", async () => {
    const { haproxy, read } = await readBeforeDrain([pool, api]);
    await Promise.all([read(), read("users", "api")]);
    haproxy.adminState = 0;
    expect(await read("users")).toEqual(["api ready", "users ready"]);
  });
});
