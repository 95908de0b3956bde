import { expect, test } from "vitest";
import type { BalancerConfig } from "../../../../src/lb/config/config.js";
import { addHandlerPool } from "../../../../src/lb/config/handler-pool-config.js";
import type { HealthCheckTarget } from "../../../../src/lb/policy/decision.js";
import { BalancerPolicy } from "../../../../src/lb/policy/policy.js";
import { selectWatchedMembers } from "../../../../src/lb/watched-members.js";
import { createView, member } from "../../../support/lb/policy.js";

const config = addHandlerPool(undefined, "role=web", "");
const members = [member("web1", { gossipPort: 7946 }), member("web2", { tags: { port: "80" } })];

test("checks only the members with a port tag, and admits all members in the first decision", () => {
  const policy = new BalancerPolicy(config.balancers[0] as BalancerConfig, config);
  // As in the health checker, a result is available only while its check is requested.
  let targets: readonly HealthCheckTarget[] = [];
  const result = ({ ip }: HealthCheckTarget) =>
    targets.some((it) => it.ip === ip) ? "yes" : "unknown";
  for (const now of [0, 10])
    targets = policy.decide(now, createView(members), { result }).checkTargets;
  expect(targets).toMatchObject([{ ip: "10.0.0.2", port: 80 }]);
  const { desired } = policy.decide(config.settleTime, createView(members), { result });
  expect(desired.pools[0]?.servers).toMatchObject([{ admission: "ready" }, { admission: "ready" }]);
});

test("pings only the members with a port tag", () => {
  expect(selectWatchedMembers(config, members)).toEqual(["web2"]);
});

test("rejects another balancer that has the handler pool's name", () => {
  expect(() => addHandlerPool(config, "role=web", "")).toThrow(/"handlers" is reserved/);
});
