import { expect, test } from "vitest";
import { getDegradation, selectNeededDegradations } from "../../../../src/base/cluster/degraded.ts";

test.for([
  ["slow", "slow cold"],
  ["cold", "slow cold failing"],
  ["slow ready", ""],
  ["slow slow ready", "slow cold"],
  ["slow slow ready ready", ""],
  ["cold cold ready", ""],
  ["slow cold ready", ""],
  ["slow slow cold ready", "slow cold"],
  ["failing", "slow cold failing"],
  ["failing cold", "slow cold failing"],
  ["failing failing slow", "slow cold"],
  ["failing failing slow ready", ""],
])("the servers %j need the degraded kinds %j", ([servers, expected]) => {
  expect(selectNeededDegradations(servers.split(" ")).join(" ")).toBe(expected);
});

test.for([
  [{ state: "starting", degraded: "slow" }, "slow"],
  [{ state: "starting", degraded: "cold" }, "cold"],
  [{ state: "starting", degraded: "failing" }, "failing"],
  [{ state: "starting", degraded: "true" }, undefined],
  [{ state: "starting" }, undefined],
  [{ state: "draining", degraded: "slow" }, undefined],
  [{ degraded: "slow" }, undefined],
])("the tags %j give the degradation %s", ([tags, expected]) => {
  expect(getDegradation(new Map(Object.entries(tags)))).toBe(expected);
});
