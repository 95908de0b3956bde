import { expect, test } from "vitest";
import { member, PolicyHarness, serverStates } from "../../../support/lb/policy.ts";

const web1 = member("web1");
const failed = member("web2", { status: "failed" });

test("does not list a failed member when a later server at its address leaves the pool", () => {
  const harness = new PolicyHarness();
  harness.setMembers([web1, failed, member("web3", { ip: failed.ip })]);
  harness.advance(60_000);
  expect(serverStates(harness.setMembers([web1, failed]))).toEqual(["web1 ready alive"]);
});

test("takes a server out at once if it fails while draining, without a flap penalty", () => {
  const harness = new PolicyHarness();
  harness.setMembers([web1, member("web2", { tags: { state: "draining" } })]);
  harness.advance(60_000);
  const decision = harness.setMembers([web1, failed]);
  expect(serverStates(decision)).toEqual(["web1 ready alive", "web2 out failed"]);
  expect([...decision.damped]).toEqual([]);
});

test("stops saving a failed server after the guard window, although its member is still listed", () => {
  const harness = new PolicyHarness();
  const listSaved = () => harness.policy.serialize().pools.web.map(({ node }) => node);
  harness.setMembers([web1, member("web2")]);
  harness.advance(60_000);
  harness.setMembers([web1, failed]);
  harness.advance(599_000);
  expect(listSaved()).toEqual(["web1", "web2"]);
  harness.advance(1_000);
  expect(serverStates(harness.decide())).toEqual(["web1 ready alive"]);
  expect(listSaved()).toEqual(["web1"]);
});
