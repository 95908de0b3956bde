import { expect, test } from "vitest";
import { getBackendBehavior } from "../../../../../src/proxies/haproxy/config/backend-behavior.ts";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import { planReloadHandover } from "../../../../../src/proxies/haproxy/process/reload-handover.ts";
import { RuntimeExecutor } from "../../../../../src/proxies/haproxy/runtime/executor.ts";
import { planRuntimeUpdates } from "../../../../../src/proxies/haproxy/runtime/runtime-plan.ts";
import { mayCloseSessions } from "../../../../../src/proxies/haproxy/runtime/session-closing.ts";

const web1 = { node: "web1", ip: "10.0.0.1", port: 80, weight: 1 };
const web2 = { ...web1, node: "web2", ip: "10.0.0.2" };
const failed = { ...web1, admission: "out", cause: "failed" };
const busy = { ...web1, pool: "web", name: "s01", state: "maint", up: true, inUse: 2 };
const healthy = { ...busy, ...web2, name: "s02", state: "ready" };
const maint = "set server web/s01 state maint";
const shutdown = "shutdown sessions server web/s01";

function createPool(backend = "", defaults = "option redispatch 1\ntimeout connect 1s") {
  const [location] = new ParsedHaproxyConfig(`defaults\n${defaults}\nbackend web\n${backend}
    server s01 10.0.0.1:80 weight 1 disabled # web1
    server s02 10.0.0.2:80 weight 1 # web2\n`).locatePools(["web"], "haproxy.cfg");
  return {
    pool: "web",
    backend: "web",
    lines: location.lines,
    exclusive: false,
    behavior: getBackendBehavior(location),
    desired: { name: "web", servers: [failed, { ...web2, admission: "ready", cause: "alive" }] },
  };
}

test.for([
  ["", undefined, 2_000],
  ["timeout server 3s", undefined, 2_000],
  ["timeout connect 250", undefined, 1_250],
  ["timeout connect 250000us", undefined, 1_250],
  ["timeout connect 2s\ntimeout connect 3000ms", undefined, 4_000],
  ["timeout connect 1m", undefined, 6_000],
  ["timeout connect 0", undefined, 6_000],
  ["option redispatch", "", 6_000],
  ["option redispatch -2", "no option redispatch\ntimeout connect 2s", 3_000],
] as const)(
  "with %j and the defaults %j, waits %i ms after the last session",
  ([backend, defaults, delay]) => {
    const pool = createPool(backend, defaults);
    expect(mayCloseSessions(pool, failed, { state: "maint", unusedFor: delay - 1 })).toBe(false);
    expect(mayCloseSessions(pool, failed, { state: "maint", unusedFor: delay })).toBe(true);
  },
);

test.for([
  ["a backend without option redispatch", createPool("", ""), failed],
  ["no option redispatch", createPool("no option redispatch"), failed],
  ["option redispatch 0", createPool("option redispatch 0"), failed],
  ["retries 0", createPool("retries 0"), failed],
  ["an exclusive pool", { ...createPool(), exclusive: true }, failed],
  ["on_suspect set to out", { ...createPool(), onSuspect: "out" }, failed],
  ["an override", createPool(), { admission: "out", cause: "overridden" }],
  ["the end of a drain", createPool(), { admission: "drain", cause: "failed" }],
  ["a member that is gone", createPool(), undefined],
] as const)("closes the sessions at once for %s", ([, pool, member]) => {
  expect(mayCloseSessions(pool, member, { state: "ready", unusedFor: 0 })).toBe(true);
});

test.for([
  ["ready", 9_000, "", [maint]],
  ["drain", 1_000, "", [maint]],
  ["drain", 2_000, "", [maint, shutdown]],
  ["drain", 2_000, "cookie SRV insert", [maint]],
  ["maint", undefined, "", []],
  ["maint", 1_000, "", []],
  ["maint", 2_000, "", [shutdown]],
] as const)(
  "for a failed slot in %s, unused for %s ms with %j, plans %j",
  ([state, unusedFor, backend, expected]) => {
    const servers = [{ ...busy, state, unusedFor }, healthy];
    const plan = planRuntimeUpdates(0, [createPool(backend)], servers, new Map());
    expect(plan.steps.flatMap(({ commands }) => commands)).toEqual(expected);
    expect(plan.recheckAfter !== undefined).toBe(expected.length === 0);
  },
);

test.for([
  ["", [maint]],
  ["no option redispatch", [maint, shutdown]],
] as const)("before a reload with %j, sends a failed server %j", ([backend, commands]) => {
  const pool = { ...createPool(backend), mode: "named" };
  const servers = [{ ...busy, state: "ready", unusedFor: 0 }, healthy];
  expect(planReloadHandover([pool], servers, true)).toEqual({ commands, undo: [] });
});

test.for([
  ["drain", 1_000, [], [maint]],
  ["maint", 1_000, [2_000], []],
  ["maint", 2_000, [2_000, 1_000], []],
  ["maint", 2_000, [2_000], [maint, shutdown, "close in old workers"]],
] as const)(
  "for a failed server in %s, unused for %i ms and for %j in old workers, runs %j",
  async ([state, unusedFor, old, expected]) => {
    const actions: string[] = [];
    const send = async (commands: readonly string[]) => {
      if (commands[0] === "show info") return ["Pid: 1"];
      actions.push(...commands);
      return [];
    };
    const close = async () => {
      actions.push("close in old workers");
      return { closed: 0 };
    };
    const executor = new RuntimeExecutor({
      oldWorkers: { close },
      readOldWorkerActivity: async () => old.map((time) => ({ unusedFor: time })),
      findAdminSocket: async () => ({ send }),
    });
    const server = { ...busy, state, unusedFor };
    const result = await executor.closeConnections("1@", server, "connections", createPool());
    expect(actions).toEqual(expected);
    expect(result.isPostponed === true).toBe(!expected.includes(shutdown));
  },
);
