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
  ["is out but still receives requests", "out", {}, true],
  ["is out and already in maintenance", "out", { state: "maint" }, false],
  ["is only draining", "drain", {}, false],
  ["is ready", "ready", {}, false],
  ["is out while the live server has another port", "out", { port: 81 }, false],
  ["is out but live in another pool", "out", { pool: "api" }, false],
])(
  "isRoutingToDeadServer returns the expected result for a server that %s",
  ([, admission, traits, expected]) => {
    expect(isRoutingToDeadServer(desired(admission), observed(traits))).toBe(expected);
  },
);
