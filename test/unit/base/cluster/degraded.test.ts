import { expect, test } from "vitest";
import { getDegradation, needsDegradedServers } from "../../../../src/base/cluster/degraded.js";

test.for([
  ["slow", true],
  ["cold", true],
  ["slow ready", false],
  ["slow slow ready", true],
  ["slow slow ready ready", false],
  ["cold cold ready", false],
  ["slow cold ready", false],
  ["slow slow cold ready", true],
])("the servers %j need the degraded ones: %s", ([servers, expected]) => {
  expect(needsDegradedServers(servers.split(" "))).toBe(expected);
});

test.for([
  [{ state: "starting", degraded: "slow" }, "slow"],
  [{ state: "starting", degraded: "cold" }, "cold"],
  [{ state: "starting", degraded: "true" }, undefined],
  [{ state: "starting" }, undefined],
  [{ state: "draining", degraded: "slow" }, undefined],
  [{ degraded: "slow" }, undefined],
])("the tags %j give the degradation %s", ([tags, expected]) => {
  expect(getDegradation(new Map(Object.entries(tags)))).toBe(expected);
});
