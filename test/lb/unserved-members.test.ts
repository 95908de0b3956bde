import { expect, test } from "vitest";
import type { AdminStateCause } from "../../src/lb/model.js";
import { findMembersWithoutTraffic } from "../../src/lb/report/unserved-members.js";
import { serverStatus } from "../support/balancer-status.js";

test.for<[cause: AdminStateCause, reason: string | undefined]>([
  ["pending", "no response from 10.0.0.1:80"],
  ["suspected", "member is suspect and 10.0.0.1:80 is not responding"],
  ["starting", "application is starting and has not passed its health checks yet"],
  ["draining", undefined],
  ["overridden", undefined],
])(
  "a member that is out of rotation as %s is reported as receiving no traffic with the reason %s",
  ([cause, reason]) => {
    const server = serverStatus("web2", { desired: { admission: "drain", cause } });
    const unserved = findMembersWithoutTraffic([{ name: "web", servers: [server], free: 0 }]);
    expect(unserved.map((member) => member.reason)).toEqual(reason === undefined ? [] : [reason]);
  },
);

test("reports that a ready member receives no traffic when it fails the proxy's own health checks", () => {
  const served = { name: "s01", state: "ready", weight: 1, up: false, inUse: 0 } as const;
  const servers = [serverStatus("web1"), serverStatus("web2", { served })];
  expect(findMembersWithoutTraffic([{ name: "web", servers, free: 0 }])).toMatchObject([
    { pool: "web", node: "web2", reason: "the proxy's health check for 10.0.0.1:80 is failing" },
  ]);
});
