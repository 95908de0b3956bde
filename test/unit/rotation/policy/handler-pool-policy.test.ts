import { describe, expect, test } from "vitest";
import type { BalancerConfig } from "../../../../src/rotation/config/config.ts";
import { addHandlerPool } from "../../../../src/rotation/config/handler-pool-config.ts";
import type {
  HealthCheckResult,
  HealthCheckTarget,
} from "../../../../src/rotation/policy/decision.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import { selectWatchedMembers } from "../../../../src/rotation/watched-members.ts";
import {
  createView,
  member,
  PolicyHarness,
  readyNodes,
  webMembers,
} from "../../../support/lb/policy.ts";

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

test.for([
  ["yes", ["web1", "web2"]],
  ["no", ["web1"]],
])(
  "lists an unchecked server at start-up, and after the result %j has %j",
  ([result, expected]) => {
    const servers = webMembers(3, { tags: { port: "80" } });
    const harness = new PolicyHarness(config.balancers[0], servers.slice(0, 2), true);
    harness.checkResults.set("10.0.0.1:80", "yes");
    expect(readyNodes(harness.advance(1_000))).toEqual(["web1", "web2"]);
    // A server that joins later is known not to be in the proxy.
    expect(readyNodes(harness.setMembers(servers))).toEqual(["web1", "web2"]);
    harness.checkResults.set("10.0.0.2:80", result);
    expect(readyNodes(harness.decide())).toEqual(expected);
  },
);

test("admits more servers than the default of max_servers, which its user cannot set", () => {
  const many = Array.from({ length: 1_001 }, (_, index) =>
    member(`web${index}`, { ip: `10.0.${index >> 8}.${index & 255}`, gossipPort: 7946 }),
  );
  const policy = new BalancerPolicy(config.balancers[0] as BalancerConfig, {
    settleTime: 0,
    settleLimit: 0,
  });
  const { desired } = policy.decide(0, createView(many), { result: () => "unknown" });
  expect(desired.pools[0]?.servers).toHaveLength(1_001);
});

test("pings only the members with a port tag", () => {
  expect(selectWatchedMembers(config, members)).toEqual(["web2"]);
});

test("rejects another balancer that has the handler pool's name", () => {
  expect(() => addHandlerPool(config, "role=web", "")).toThrow(/"handlers" is reserved/);
});

describe.for([{ isolated: false }, { isolated: true }])(
  "failure of the only server (isolated: $isolated)",
  ({ isolated }) => {
    const [handlers] = config.balancers as [BalancerConfig];
    const pools = handlers.pools.map((pool) => ({ ...pool, removesCrashedServers: undefined }));
    const tags = { port: "80" };

    /** Fails a server, and returns a function that tells whether it is in rotation later. */
    function fail(overrides: Parameters<typeof member>[1], crashed: boolean, balancer = handlers) {
      const policy = new BalancerPolicy(balancer, config);
      const alive = member("web1", { gossipPort: 7946, ...overrides });
      for (const now of [0, config.settleTime])
        policy.decide(now, createView([alive]), { result: () => "yes" });
      const failed = createView([{ ...alive, status: "failed", crashed }]);
      const view = { ...failed, health: { isolated, awareness: 0 } };
      return (after: number, result: HealthCheckResult): boolean => {
        const { desired } = policy.decide(60_000 + after, view, { result: () => result });
        return desired.pools[0]?.servers[0]?.admission === "ready";
      };
    }

    test("removes a crashed server once its health check has failed, and for good", () => {
      const isInRotation = fail({ tags }, true);
      expect(isInRotation(0, "unknown")).toBe(true);
      expect(isInRotation(1_000, "yes")).toBe(true);
      expect(isInRotation(2_000, "no")).toBe(false);
      expect(isInRotation(5_000, "unknown")).toBe(false);
      expect(isInRotation(600_000, "unknown")).toBe(false);
    });

    test("removes a crashed server that has no port to check", () => {
      const isInRotation = fail({}, true);
      expect([isInRotation(0, "unknown"), isInRotation(600_000, "unknown")]).toEqual([
        false,
        false,
      ]);
    });

    test("keeps a service that has outlived its agent through a later outage", () => {
      const isInRotation = fail({ tags }, true);
      expect([isInRotation(0, "yes"), isInRotation(600_000, "no")]).toEqual([true, true]);
    });

    test("keeps a server that fell silent", () => {
      expect(fail({ tags }, false)(0, "no")).toBe(true);
      expect(fail({}, false)(0, "unknown")).toBe(true);
    });

    test("keeps a crashed server in any other pool", () => {
      expect(fail({ tags }, true, { ...handlers, pools })(0, "no")).toBe(true);
    });
  },
);

test.for([
  { names: "web1 web2 web3 api1", silent: "web1 web2 web3", ready: "api1 web1 web2 web3" },
  { names: "web1 web2 api1 api2", silent: "web1 web2 api1", ready: "api2 web1 web2" },
  { names: "web1 web2 api1", silent: "web1", ready: "api1 web2" },
  { names: "web1 api1", silent: "web1", ready: "api1" },
])("of $names, keeps $ready in rotation while $silent are silent", ({ names, ready, silent }) => {
  const [balancer] = addHandlerPool(undefined, "role in (web|api)", "").balancers;
  const servers = names.split(" ").map((name, index) => {
    const tags = { role: name.slice(0, 3), port: "80" };
    return member(name, { ip: `10.0.0.${index + 1}`, tags });
  });
  const harness = new PolicyHarness(balancer);
  for (const { ip } of servers) harness.checkResults.set(`${ip}:80`, "yes");
  harness.setMembers(servers);
  const paused = servers.map((it) => ({ ...it, suspected: silent.includes(it.name) }));
  for (const { ip, suspected } of paused) if (suspected) harness.checkResults.set(`${ip}:80`, "no");
  expect(readyNodes(harness.setMembers(paused)).join(" ")).toBe(ready);
});

describe("flap damping", () => {
  const [balancer] = addHandlerPool(undefined, "role", "").balancers;

  /** Crashes each of the `flapping` members five times. A member's role is its name's prefix. */
  function flap(names, flapping) {
    const list = (failed = []) =>
      names.map((name, index) => {
        const tags = { role: name.slice(0, 3), port: "80" };
        const alive = member(name, { ip: `10.0.0.${index + 1}`, tags });
        return failed.includes(name) ? { ...alive, status: "failed", crashed: true } : alive;
      });
    const harness = new PolicyHarness(balancer);
    const setResults = (result) => {
      for (const { ip } of list()) harness.checkResults.set(`${ip}:80`, result);
    };
    for (let round = 0; round < 5; round += 1) {
      setResults("yes");
      harness.setMembers(list());
      setResults("no");
      harness.setMembers(list(flapping));
    }
    setResults("yes");
    harness.setMembers(list());
    return (failed) => {
      const decision = harness.setMembers(list(failed));
      return readyNodes(decision, decision.desired.pools[0].name);
    };
  }

  test.for([
    ["api1 web1", "api1", "api1 web1"],
    ["api1 api2 web1", "api1", "api2 web1"],
    ["api1 api2 web1", "api1 api2", "api2 web1"],
    ["api1 api2 api3 web1 web2", "api1 api2 api3 web1", "api2 api3 web2"],
    ["web1 web2 web3 web4", "web1 web2 web3 web4", "web3 web4"],
  ])("of %j, when %j flap, keeps %j", ([names, flapping, expected]) => {
    const listRotation = flap(names.split(" "), flapping.split(" "));
    expect(listRotation().join(" ")).toBe(expected);
  });

  test.for([
    ["api1 web1", "api1 web1"],
    ["api1 api2", "api2"],
  ])("of %j, when the first flaps and then disputes a failure, keeps %j", ([names, expected]) => {
    const listRotation = flap(names.split(" "), ["api1"]);
    expect(listRotation(["api1"]).join(" ")).toBe(expected);
  });
});
