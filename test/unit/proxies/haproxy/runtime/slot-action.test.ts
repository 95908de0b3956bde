import { expect, test } from "vitest";
import { getBackendBehavior } from "../../../../../src/proxies/haproxy/config/backend-behavior.ts";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import type { HaproxyServer } from "../../../../../src/proxies/haproxy/runtime/live-server.ts";
import { planRuntimeUpdates } from "../../../../../src/proxies/haproxy/runtime/runtime-plan.ts";
import type { AdminStateCause } from "../../../../../src/rotation/model/desired-state.ts";

/** Returns the next commands for a slot whose member has `cause`, or else "reload" or "wait". */
function planSlot(
  directives: string,
  cause: AdminStateCause,
  live: Partial<HaproxyServer>,
): string {
  const admission = cause === "alive" ? "ready" : "drain";
  const line = `server s01 10.0.0.1:80 weight 4 ${admission === "ready" ? "" : "disabled "}# web1`;
  const config = new ParsedHaproxyConfig(`backend web\n${directives}\n${line}\n`);
  const server = { node: "web1", ip: "10.0.0.1", port: 80, weight: 4 };
  const pools = config.locatePools(["web"], "haproxy.cfg").map((location) => ({
    pool: "web",
    backend: "web",
    lines: location.lines,
    exclusive: false,
    behavior: getBackendBehavior(location),
    desired: { name: "web", servers: [{ ...server, admission, cause, tags: new Map() }] } as const,
  }));
  const served = {
    ...server,
    pool: "web",
    name: "s01",
    state: "drain",
    up: true,
    inUse: 0,
  } as const;
  const { steps, reload, waits } = planRuntimeUpdates(
    0,
    pools,
    [{ ...served, ...live }],
    new Map(),
  );
  if (reload !== undefined) return "reload";
  return waits.length > 0 ? "wait" : steps.flatMap(({ commands }) => commands).join("; ");
}

const maint = "set server web/s01 state maint";
const sticky = "cookie SRV insert";
const closing = `${sticky}\ndefault-server on-marked-down shutdown-sessions`;

test.for([
  ["an unknown load", "", "draining", { hasUncountedConnections: true }, "wait"],
  ["busy sticky clients", sticky, "draining", { inUse: 2 }, maint],
  ["busy sticky clients while it is suspect", sticky, "suspected", { inUse: 2 }, "wait"],
  [
    "shutdown-sessions and a request in flight",
    closing,
    "draining",
    { inUse: 1, unusedFor: 9_000 },
    "reload",
  ],
  ["shutdown-sessions and a recent request", closing, "draining", { unusedFor: 0 }, "reload"],
  ["shutdown-sessions and no recent request", closing, "draining", { unusedFor: 9_000 }, maint],
] as const)("plans the drain of a server with %s", ([, directives, cause, live, expected]) => {
  expect(planSlot(directives, cause, live)).toBe(expected);
});

const agent = { isEnabled: true, wasLoadedDisabled: false, initialWeight: 4, isInControl: true };

test.for([
  ["leaves a ready server alone", "alive", { state: "ready", agent }, ""],
  [
    "reloads for a new weight",
    "alive",
    { state: "ready", agent: { ...agent, initialWeight: 1 } },
    "reload",
  ],
  [
    "disables the check before a drain",
    "draining",
    { state: "ready", agent },
    "disable agent web/s01; set server web/s01 state drain",
  ],
  [
    "disables the check of a disabled line",
    "draining",
    { state: "maint", agent: { ...agent, isInControl: false } },
    "disable agent web/s01",
  ],
  [
    "resets what an earlier agent has set when the server becomes ready",
    "alive",
    { state: "maint", weight: 2, agent: { ...agent, isEnabled: false, isInControl: false } },
    "set server web/s01 weight 4; set server web/s01 state ready; set maxconn server web/s01 0; enable agent web/s01; set server web/s01 agent up",
  ],
] as const)("with an agent check, %s", ([, cause, live, expected]) => {
  expect(planSlot("", cause, live)).toBe(expected);
});
