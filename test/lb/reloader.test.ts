import { expect, test } from "vitest";
import { isRoutingToDeadServer } from "../../src/lb/machine/reloader.js";
import type { AdminState, DesiredState, LiveServer, ProxyObservation } from "../../src/lb/model.js";

const desired = (admission: AdminState): DesiredState =>
  ({
    pools: [{ name: "web", servers: [{ node: "a", ip: "10.0.0.1", port: 80, admission }] }],
  }) as unknown as DesiredState;

const observed = (traits: Partial<LiveServer>): ProxyObservation =>
  ({
    servers: [{ pool: "web", name: "s01", ip: "10.0.0.1", port: 80, state: "ready", ...traits }],
  }) as unknown as ProxyObservation;

test.for<[string, AdminState, Partial<LiveServer>, boolean]>([
  ["is out and gets requests", "out", {}, true],
  ["is out already", "out", { state: "maint" }, false],
  ["drains, which can wait", "drain", {}, false],
  ["is ready", "ready", {}, false],
  ["is out, and another is served", "out", { port: 81 }, false],
  ["is out, and served in another pool", "out", { pool: "api" }, false],
])("routesToDeadServer for a server that %s", ([, admission, traits, expected]) => {
  expect(isRoutingToDeadServer(desired(admission), observed(traits))).toBe(expected);
});
