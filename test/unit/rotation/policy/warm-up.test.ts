import { expect, test } from "vitest";
import { WarmUpGate } from "../../../../src/rotation/policy/warm-up.ts";
import { createView, member, settleConfig } from "../../../support/lb/policy.ts";

const view = (joined: boolean, ...names: string[]) =>
  createView(
    names.map((name) => member(name)),
    { joined },
  );

test.for([
  { title: "nothing changes", next: view(true, "a", "b"), deadline: 1_100 },
  { title: "a member is removed", next: view(true, "a"), deadline: 1_500 },
  { title: "a member is replaced", next: view(true, "a", "c"), deadline: 1_500 },
  { title: "the agent is no longer joined", next: view(false, "a", "b"), deadline: undefined },
])("ends at $deadline ms if $title at 500 ms", ({ deadline, next }) => {
  const gate = new WarmUpGate(settleConfig);
  gate.update(100, view(true, "a", "b"));
  gate.update(500, next);
  expect(gate.deadline).toBe(deadline);
});

test("waits from the join, at most until the limit, and ends only once", () => {
  const gate = new WarmUpGate(settleConfig);
  gate.update(100, view(false, "a"));
  gate.update(9_500, view(true, "a"));
  expect([gate.deadline, gate.endedAt]).toEqual([10_100, undefined]);
  for (const now of [10_100, 20_000]) gate.update(now, view(true, "a"));
  expect([gate.deadline, gate.endedAt]).toEqual([undefined, 10_100]);
});
