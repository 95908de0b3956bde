import { expect, test } from "vitest";
import type { DesiredState, LiveServer } from "../../src/lb/model.js";
import { PoolStatusTable } from "../../src/lb/report/pool-status-table.js";

test("does not count a static server as a free slot", () => {
  const slot: LiveServer = {
    ...{ pool: "web", name: "s01", node: undefined, ip: "127.0.0.1", port: 1 },
    ...{ weight: 1, state: "maint", up: true, inUse: 0 },
  };
  const servers = [slot, { ...slot, name: "legacy", ip: "10.0.0.9", isStatic: true }];
  const desired: DesiredState = { pools: [], version: "", refused: [], holds: [], frozen: false };
  const observed = { error: undefined, process: "1@", servers, oldWorkers: 0 };
  expect(new PoolStatusTable().pools("", desired, "", observed)).toMatchObject([{ free: 1 }]);
});
