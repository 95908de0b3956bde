import { expect, test } from "vitest";
import type { AdminState } from "../../../../src/rotation/model/desired-state.ts";
import type { LiveServer } from "../../../../src/rotation/model/live-state.ts";
import { listRemovals } from "../../../../src/rotation/reconciler/removals.ts";
import { sampleDesiredState } from "../../../support/lb/samples.ts";

const live: LiveServer = {
  ...{ pool: "web", name: "s01", node: "web1", ip: "10.0.0.1", port: 80 },
  ...{ weight: 1, state: "ready", up: true, inUse: 0 },
};

test.for<[string, AdminState | undefined, Partial<LiveServer>, boolean]>([
  ["is dead but receives requests", "out", {}, true],
  ["is draining but receives requests", "drain", {}, true],
  ["is no longer listed", undefined, { node: undefined }, true],
  ["is in maintenance with connections", "drain", { state: "maint", inUse: 1 }, true],
  ["is in maintenance and idle", "out", { state: "maint" }, false],
  ["is ready but was drained by the proxy", "ready", { state: "drain", inUse: 1 }, false],
  ["is in a pool that is not managed", "out", { pool: "api" }, false],
])("listRemovals classifies a server that %s", ([, admission, traits, isRemoval]) => {
  const desired = sampleDesiredState(admission === undefined ? {} : { web1: admission });
  expect(listRemovals(desired, [{ ...live, ...traits }])).toHaveLength(isRemoval ? 1 : 0);
});

test.for([
  ["10.0.0.1", 80, false],
  ["app.example.com", 80, false],
  ["10.0.0.2", 80, true],
  ["10.0.0.1", 81, true],
] as const)(
  "listRemovals with the static server %s:%i lists the unowned 10.0.0.1:80: %s",
  ([host, port, isRemoval]) => {
    const staticServers = [{ line: "", host, port, options: "" }];
    const desired = {
      ...sampleDesiredState({}),
      pools: [{ name: "web", servers: [], staticServers }],
    };
    expect(listRemovals(desired, [{ ...live, node: undefined }])).toHaveLength(isRemoval ? 1 : 0);
  },
);
