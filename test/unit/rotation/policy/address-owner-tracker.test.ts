import { expect, test } from "vitest";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { AddressOwnerTracker } from "../../../../src/rotation/policy/address-owner-tracker.ts";
import { createView, member } from "../../../support/lb/policy.ts";

/** Returns a member at the shared gossip address. */
const at = (name: string, status: LbMember["status"] = "alive"): LbMember =>
  member(name, { ip: "10.0.0.1", gossipPort: 7_946, status });
const [a, b, c] = [at("a"), at("b"), at("c")] as [LbMember, LbMember, LbMember];
const moved = member("a", { ip: "10.0.0.2", gossipPort: 7_946 });

// The views are 20 s apart.
test.for([
  { title: "the older of two members at one address", views: [[b], [a, b]], evicted: ["b"] },
  { title: "the older member, in either order", views: [[a], [b, a]], evicted: ["a"] },
  {
    title: "nobody if both are first seen together",
    views: new Array(3).fill([a, b]),
    evicted: [],
  },
  { title: "only the predecessor of several newcomers", views: [[a], [a, c, b]], evicted: ["a"] },
  {
    title: "neither of two newcomers in later views",
    views: [[a], [a, b, c], [a, b, c], [b, c]],
    evicted: [],
  },
  {
    title: "the survivor of two newcomers once it has a successor",
    views: [
      [a, b],
      [at("a", "failed"), b],
      [b, c],
    ],
    evicted: ["b"],
  },
  {
    title: "nobody for a newcomer that has failed",
    views: [[a], [a, at("b", "failed")]],
    evicted: [],
  },
  { title: "nobody for the local member", views: [[a], [a, at("lb1")]], evicted: [] },
  {
    title: "nobody without gossip ports",
    views: [[member("a")], [member("a"), member("b")]],
    evicted: [],
  },
  {
    title: "a member for as long as its successor is alive",
    views: [[a], [a, b], [a, b], [a, b], [a]],
    evicted: ["a"],
  },
  {
    title: "nobody 30 s after the successor has gone",
    views: [[a], [a, b], [a], [a]],
    evicted: [],
  },
  { title: "nobody once the member has moved", views: [[a], [a, b], [moved, b]], evicted: [] },
  { title: "nobody once the member is reaped", views: [[a], [a, b], [b]], evicted: [] },
  {
    title: "a member for as long as it is failed",
    views: [[a], [a, b], ...new Array(4).fill([at("a", "failed")])],
    evicted: ["a"],
  },
  {
    title: "nobody once the failed member has rejoined",
    views: [[a], [a, b], [at("a", "failed")], [a]],
    evicted: [],
  },
])("evicts $title", ({ evicted, views }) => {
  const tracker = new AddressOwnerTracker();
  const results = views.map((members, index) =>
    tracker.update(index * 20_000, createView(members)),
  );
  expect([...(results.at(-1) ?? [])].sort()).toEqual(evicted);
});

test("has a deadline only until the cluster confirms the failure", () => {
  const tracker = new AddressOwnerTracker();
  tracker.update(0, createView([a]));
  tracker.update(1_000, createView([a, b]));
  expect(tracker.deadlines).toEqual([31_000]);
  tracker.update(2_000, createView([at("a", "failed"), b]));
  expect(tracker.deadlines).toEqual([]);
});
