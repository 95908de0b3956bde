import { expect, test } from "vitest";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import type { PolicyDecision } from "../../../../src/rotation/policy/decision.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import { selectWatchedMembers } from "../../../../src/rotation/watched-members.ts";
import {
  edgeConfig,
  formatHolds,
  member,
  PolicyHarness,
  readyNodes,
  serverStates,
  settleConfig,
} from "../../../support/lb/policy.ts";
import { listRoutes, serviceMember, servicesBalancer } from "../../../support/lb/services.ts";

const window = 600_000;
const www = "www.apps.test";
const withWebPool = { pools: [{ members: "role=web", port: 80, probe: false }] };

const routesOf = ({ desired }: PolicyDecision) => listRoutes(desired.services);
const withStatus = (status: LbMember["status"], server: LbMember) => ({ ...server, status });

/** Returns a harness whose service `api` has just lost its only member, which claimed `www`. */
function createEmptyService(): PolicyHarness {
  const api1 = serviceMember("api1", { host: www });
  const harness = new PolicyHarness(servicesBalancer(), [api1]);
  harness.setMembers([withStatus("left", api1)]);
  return harness;
}

test("adds a service's pool without a warm-up and without changing the other pools", () => {
  const others = [member("web1"), serviceMember("shop2")];
  const harness = new PolicyHarness(servicesBalancer({}, withWebPool), others);
  const before = harness.decide().desired;
  const decision = harness.setMembers([...others, serviceMember("api3")]);
  const { pools, frozen, holds } = decision.desired;
  expect(pools.map(({ name }) => name)).toEqual(["web", "gossipd_api", "gossipd_shop"]);
  expect([pools[0], pools[2]]).toEqual(before.pools);
  expect(readyNodes(decision, "gossipd_api")).toEqual(["api3"]);
  expect({ frozen, holds }).toEqual({ frozen: false, holds: [] });
});

test("changes the version when only a host changes its holder", () => {
  const members = [serviceMember("api1", { host: www }), serviceMember("shop2", { host: www })];
  const withHolder = new PolicyHarness(servicesBalancer(), members.slice(0, 1));
  const { desired } = withHolder.setMembers(members);
  const withoutHolder = new PolicyHarness(servicesBalancer(), members).decide().desired;
  expect(desired.pools).toEqual(withoutHolder.pools);
  expect(desired.version).not.toBe(withoutHolder.version);
});

test("keeps the route of an empty service for guard.window and then retires it", () => {
  const harness = createEmptyService();
  const empty = harness.advance(window - 1);
  expect(routesOf(empty)).toEqual({ api: ["api.apps.test", www] });
  expect(empty.desired.pools).toEqual([{ name: "gossipd_api", servers: [] }]);
  expect(empty.desired.holds).toEqual([]);
  expect(empty.deadline).toBe(harness.now + 1);
  expect(harness.advance(1).desired).toMatchObject({ pools: [], services: [] });
  expect(harness.policy.serialize()).toMatchObject({ services: [] });
});

test("restarts an empty service's guard.window timer when a member returns and leaves again", () => {
  const harness = createEmptyService();
  harness.advance(window - 1);
  harness.setMembers([serviceMember("api2", { state: "starting" })]);
  harness.setMembers([]);
  expect(routesOf(harness.advance(window - 1))).toHaveProperty("api");
});

test("gives the host of an expired service to a waiting claimant in the same decision", () => {
  const harness = createEmptyService();
  expect(harness.setMembers([serviceMember("shop2", { host: www })]).desired.refused).toHaveLength(
    1,
  );
  harness.now += window;
  expect(routesOf(harness.decide())).toEqual({ shop: ["shop.apps.test", www] });
});

test("continues the window across a restart, counting the idle time and the downtime", () => {
  const harness = createEmptyService();
  const saved = JSON.parse(JSON.stringify(harness.policy.serialize(harness.now + 100_000)));
  harness.policy = new BalancerPolicy(harness.config, settleConfig, saved, 200_000);
  harness.now = 0;
  expect(routesOf(harness.advance(window - 300_001))).toEqual({ api: ["api.apps.test", www] });
  expect(routesOf(harness.advance(1))).toEqual({});
});

test("keeps a host's holder and servers across a restart that sees the other claimant first", () => {
  const [api1, shop2] = ["api1", "shop2"].map((name) => serviceMember(name, { host: www }));
  const harness = new PolicyHarness(servicesBalancer(), [api1]);
  harness.restart(2 * window);
  harness.setMembers([shop2]);
  const decision = harness.advance(settleConfig.settleTime);
  expect(routesOf(decision).api).toContain(www);
  expect(serverStates(decision, "gossipd_api")).toEqual(["api1 ready held"]);
});

test("does not make the first claimant that it sees during warm-up the holder", () => {
  const members = ["api1", "shop2"].map((name) => serviceMember(name, { host: www }));
  const harness = new PolicyHarness(servicesBalancer(), members.slice(0, 1), true);
  harness.decide();
  harness.setMembers(members);
  const routes = routesOf(harness.advance(settleConfig.settleTime));
  expect(routes).toEqual({ api: ["api.apps.test"], shop: ["shop.apps.test"] });
});

test("keeps a service for as long as a safeguard holds its failed servers", () => {
  const members = [serviceMember("api1"), serviceMember("api2")];
  const harness = new PolicyHarness(servicesBalancer(), members);
  harness.setMembers(members.map((server) => withStatus("failed", server)));
  const held = harness.advance(2 * window);
  expect(formatHolds(held)).toEqual(["mass loss: api1 api2"]);
  expect(routesOf(held)).toHaveProperty("api");
  harness.execute({ kind: "accept" });
  expect(routesOf(harness.advance(window - 1))).toHaveProperty("api");
  expect(routesOf(harness.advance(1))).toEqual({});
});

test("removes the last server of a service when it fails its health check, unless isolated", () => {
  const api1 = serviceMember("api1");
  const harness = new PolicyHarness(servicesBalancer({ probe: {} }));
  harness.checkResults.set("10.0.0.1:80", "yes");
  harness.setMembers([api1]);
  harness.checkResults.set("10.0.0.1:80", "no");
  const failed = [withStatus("failed", api1)];
  const isolated = harness.setMembers(failed, { health: { isolated: true, awareness: 0 } });
  expect(readyNodes(isolated, "gossipd_api")).toEqual(["api1"]);
  harness.setMembers(failed);
  const removed = harness.advance(5_000);
  expect(serverStates(removed, "gossipd_api")).toEqual(["api1 out failed"]);
  expect(formatHolds(removed)).toEqual([]);
  expect(routesOf(harness.advance(window - 5_000))).toHaveProperty("api");
  expect(routesOf(harness.advance(5_000))).toEqual({});
});

test("keeps the host of a member that has left for guard.window, across a restart", () => {
  const [api1, api2] = [serviceMember("api1", { host: www }), serviceMember("api2")];
  const harness = new PolicyHarness(servicesBalancer(), [api1, api2]);
  harness.setMembers([withStatus("left", api1), api2]);
  harness.restart(1_000);
  // A restarted agent does not learn of the members that have left.
  harness.setMembers([api2]);
  const kept = harness.advance(window - 1_001);
  expect(routesOf(kept).api).toContain(www);
  expect(kept.deadline).toBe(harness.now + 1);
  expect(routesOf(harness.advance(1))).toEqual({ api: ["api.apps.test"] });
});

test("keeps the host of a member that left during a restart for guard.window", () => {
  const api2 = serviceMember("api2");
  const harness = new PolicyHarness(servicesBalancer(), [
    serviceMember("api1", { host: www }),
    api2,
  ]);
  harness.restart();
  harness.setMembers([api2]);
  expect(routesOf(harness.advance(settleConfig.settleTime + window - 1)).api).toContain(www);
  expect(routesOf(harness.advance(1))).toEqual({ api: ["api.apps.test"] });
});

test("releases a saved host immediately when the member that claims it removes the tag", () => {
  const harness = new PolicyHarness(servicesBalancer(), [serviceMember("api1", { host: www })]);
  harness.restart();
  harness.advance(settleConfig.settleTime);
  expect(routesOf(harness.setMembers([serviceMember("api1")]))).toEqual({ api: ["api.apps.test"] });
});

test("releases an unclaimed host early only if accept names its holder's pool", () => {
  const [api1, api2] = [serviceMember("api1", { host: www }), serviceMember("api2")];
  const harness = new PolicyHarness(servicesBalancer(), [api1, api2]);
  const { desired } = harness.setMembers([
    withStatus("left", api1),
    api2,
    serviceMember("shop3", { host: www }),
  ]);
  expect(desired.refused.map(({ reason }) => reason)).toEqual([
    `host ${www} is held by service api until guard.window expires, although no alive member claims it; to release it now, run "gossipd lb accept -pool gossipd_api"`,
  ]);
  harness.execute({ kind: "accept" });
  harness.execute({ kind: "accept", pool: "gossipd_shop" });
  expect(routesOf(harness.decide()).api).toContain(www);
  expect(harness.execute({ kind: "accept", pool: "gossipd_api" })).toBe(
    `gossipd_api: releasing 1 unclaimed host (${www})`,
  );
  const released = harness.decide();
  expect(routesOf(released)).toEqual({ api: ["api.apps.test"], shop: ["shop.apps.test", www] });
  expect(released.desired.refused).toEqual([]);
});

test("forgets a service that never had a ready server as soon as it has no members", () => {
  const harness = new PolicyHarness(servicesBalancer({ max_services: 1 }), [
    serviceMember("api1", { state: "starting" }),
  ]);
  harness.restart();
  harness.setMembers([serviceMember("shop2")]);
  expect(routesOf(harness.advance(settleConfig.settleTime))).toEqual({ shop: ["shop.apps.test"] });
});

test("retires a service whose failed servers are held with a single accept", () => {
  const api1 = serviceMember("api1");
  const harness = new PolicyHarness(servicesBalancer(), [api1]);
  harness.setMembers([withStatus("failed", api1)]);
  harness.execute({ kind: "accept", pool: "gossipd_api" });
  expect(routesOf(harness.decide())).toEqual({});
});

test("retires an empty service early only if accept names its pool", () => {
  const harness = createEmptyService();
  harness.setMembers([serviceMember("shop2")]);
  harness.execute({ kind: "accept" });
  expect(harness.execute({ kind: "accept", pool: "gossipd_shop" })).toBe("no servers are held");
  expect(Object.keys(routesOf(harness.decide()))).toEqual(["api", "shop"]);
  expect(harness.execute({ kind: "accept", pool: "gossipd_api" })).toContain("retiring");
  expect(Object.keys(routesOf(harness.decide()))).toEqual(["shop"]);
});

test("loads state that was saved without services, and skips invalid saved services", () => {
  const saved = new PolicyHarness(edgeConfig, [member("web1")]).policy.serialize();
  const invalid = [{ name: "a b" }, 7, { name: "api", hosts: "x", emptyFor: -1 }];
  for (const [services, routes] of [
    [undefined, {}],
    [invalid, { api: ["api.apps.test"] }],
  ]) {
    const harness = new PolicyHarness(servicesBalancer({}, withWebPool), [], true);
    harness.policy = new BalancerPolicy(harness.config, settleConfig, { ...saved, services });
    const decision = harness.advance(settleConfig.settleTime);
    expect(readyNodes(decision)).toEqual(["web1"]);
    expect(routesOf(decision)).toEqual(routes);
  }
});

test("health-checks and watches the members of services", () => {
  const config = servicesBalancer({ probe: {} });
  const members = [serviceMember("api1"), serviceMember("api2"), member("web3")];
  const harness = new PolicyHarness(config);
  harness.checkResults.set("10.0.0.1:80", "yes").set("10.0.0.2:80", "no");
  const decision = harness.setMembers(members);
  expect(serverStates(decision, "gossipd_api")).toEqual(["api1 ready alive", "api2 drain pending"]);
  expect(selectWatchedMembers({ balancers: [config] }, members)).toEqual(["api1", "api2"]);
});

test("keeps the server of a slow service, and removes the slow server of a fast one", () => {
  const slow = { state: "starting", degraded: "slow" };
  const shop = [serviceMember("shop2", slow), serviceMember("shop3"), serviceMember("shop4")];
  const harness = new PolicyHarness(servicesBalancer(), [serviceMember("api1", slow), ...shop]);
  expect(readyNodes(harness.decide(), "gossipd_api")).toEqual(["api1"]);
  expect(readyNodes(harness.decide(), "gossipd_shop")).toEqual(["shop3", "shop4"]);
});

test("keeps the identity of a service's unchanged server, so that what is derived from it is reused", () => {
  const shop = serviceMember("shop2");
  const harness = new PolicyHarness(servicesBalancer(), [shop]);
  const findShop = ({ desired }: PolicyDecision) =>
    desired.pools.find(({ name }) => name === "gossipd_shop")?.servers[0];
  const before = findShop(harness.decide());
  expect(before).toMatchObject({ node: "shop2" });
  expect(findShop(harness.setMembers([shop, serviceMember("api3")]))).toBe(before);
});
