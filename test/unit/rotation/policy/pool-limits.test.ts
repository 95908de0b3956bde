import { describe, expect, test } from "vitest";
import type { BalancerConfig, PoolConfig } from "../../../../src/rotation/config/config.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { indexMembersByName, PoolCandidates } from "../../../../src/rotation/policy/candidates.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import { computeMaxSuspendedServers } from "../../../../src/rotation/policy/suspended-servers.ts";
import {
  createView,
  edgeConfig,
  formatHolds,
  member,
  PolicyHarness,
  poolServers,
  primaryPool,
  readyNodes,
  serverStates,
  settleConfig,
  tcpCheck,
  webMembers,
  webPool,
} from "../../../support/lb/policy.ts";

const withPool = (changes: Partial<PoolConfig>): BalancerConfig => ({
  ...edgeConfig,
  pools: [{ ...webPool, ...changes }],
});
const findCandidates = (members: readonly LbMember[], changes: Partial<PoolConfig> = {}) =>
  new PoolCandidates({ ...webPool, ...changes }, indexMembersByName(createView(members)));

test.for([
  { ready: 1, fraction: 1, max: 0 },
  { ready: 0, fraction: 1, max: 0 },
  { ready: 2, fraction: 0.1, max: 1 },
  { ready: 10, fraction: 0, max: 0 },
  { ready: 10, fraction: 0.25, max: 2 },
  { ready: 10, fraction: 1, max: 9 },
  { ready: 100, fraction: 0.29, max: 29 },
])(
  "suspends at most $max of $ready servers for max_suspects $fraction",
  ({ fraction, max, ready }) => {
    expect(computeMaxSuspendedServers(ready, fraction)).toBe(max);
  },
);

test("tells rejections for a port from other rejections", () => {
  const members = [
    member("web1"),
    member("web2", { tags: { port: "x" } }),
    member("web3", { tags: { weight: "x" } }),
    member("web4", { ip: "10.0.0.1" }),
    member("web5"),
  ];
  const { portRejections, refused } = findCandidates(members, { maxServers: 1 });
  expect(refused.map(({ node }) => node)).toEqual(["web2", "web3", "web4", "web5"]);
  expect([...portRejections]).toEqual(["web2", "web4"]);
});

test("neither counts a failed member towards max_servers nor reserves its address", () => {
  const candidates = findCandidates([member("web1"), member("web2", { status: "failed" })], {
    maxServers: 1,
  });
  expect([...candidates.byKey.values()].map((each) => candidates.isAddressTaken(each))).toEqual([
    true,
    false,
  ]);
});

describe("a full pool", () => {
  const [web1, web2, web3] = [member("web1"), member("web2"), member("web3")];
  const createFullPool = () => new PolicyHarness(withPool({ maxServers: 2 }), [web2, web3]);

  test("rejects a newcomer whose name sorts first, until a member leaves", () => {
    const harness = createFullPool();
    const decision = harness.setMembers([web1, web2, web3]);
    expect(readyNodes(decision)).toEqual(["web2", "web3"]);
    expect(decision.desired.refused).toEqual([
      { pool: "web", node: "web1", reason: "the pool is full (max_servers is 2)" },
    ]);
    const afterLeave = harness.setMembers([web1, web2, member("web3", { status: "left" })]);
    expect(readyNodes(afterLeave)).toEqual(["web1", "web2"]);
  });

  test("keeps the place of a member that drains and returns", () => {
    const harness = createFullPool();
    harness.setMembers([web1, web2, member("web3", { tags: { state: "draining" } })]);
    expect(readyNodes(harness.advance(1_000))).toEqual(["web2"]);
    expect(readyNodes(harness.setMembers([web1, web2, web3]))).toEqual(["web2", "web3"]);
  });

  test("treats a failed member whose place was taken as a newcomer", () => {
    const harness = createFullPool();
    harness.setMembers([member("web2", { status: "failed" }), web3, member("web4")]);
    expect(readyNodes(harness.setMembers([web2, web3, member("web4")]))).toEqual(["web3", "web4"]);
  });

  test("keeps its members across a restart", () => {
    const harness = createFullPool();
    harness.restart();
    harness.setMembers([web1, web2, web3]);
    expect(readyNodes(harness.advance(settleConfig.settleTime))).toEqual(["web2", "web3"]);
  });

  test("keeps the members in the proxy's file if the saved state is lost", () => {
    const policy = new BalancerPolicy(withPool({ maxServers: 1 }), {
      settleTime: 0,
      settleLimit: 0,
    });
    const servers = [{ pool: "web", node: undefined, ip: web2.ip, port: 80, weight: 100 }];
    const decision = policy.decide(
      0,
      createView([web1, web2]),
      { result: () => "unknown" },
      () => ({ routes: [], servers }),
    );
    expect(readyNodes(decision)).toEqual(["web2"]);
  });

  test("keeps the primary of an exclusive pool", () => {
    const config = withPool({ maxServers: 1, exclusive: primaryPool.exclusive });
    expect(readyNodes(new PolicyHarness(config, [web2]).setMembers([web1, web2]))).toEqual([
      "web2",
    ]);
  });
});

test("keeps only the most recent failures if held servers would exceed max_servers", () => {
  const harness = new PolicyHarness(withPool({ maxServers: 4 }), webMembers(4));
  const failed = webMembers(4, { status: "failed" });
  harness.setMembers([member("web1"), ...failed.slice(1)]);
  harness.advance(100);
  harness.setMembers(failed);
  expect(readyNodes(harness.setMembers([...failed, member("web5"), member("web6")]))).toEqual([
    "web1",
    "web4",
    "web5",
    "web6",
  ]);
});

test("suppresses the members with the highest penalties first, until the first is released", () => {
  const damping = [
    { node: "web1", left: 20_000 },
    { node: "web2", left: 40_000 },
    { node: "web3", left: 30_000 },
  ].map((item) => ({ ...item, penalty: 3 }));
  const harness = new PolicyHarness(edgeConfig, webMembers(4), true);
  harness.policy = new BalancerPolicy(edgeConfig, settleConfig, { version: 1, damping });
  const start = harness.now;
  const decision = harness.advance(1_000);
  expect(decision.desired.holds).toMatchObject([
    { kind: "damped", nodes: ["web2", "web3"], until: start + 30_000 },
  ]);
  expect(decision.deadline).toBe(start + 30_000);
  harness.execute({ kind: "override", node: "web2", admission: "ready" });
  expect(formatHolds(harness.decide())).toEqual(["damped: web1 web3"]);
});

test("applies an override to a server that the panic threshold keeps", () => {
  const harness = new PolicyHarness(edgeConfig, webMembers(2));
  harness.setMembers(webMembers(2, { status: "failed" }));
  harness.execute({ kind: "override", node: "web1", admission: "out" });
  expect(serverStates(harness.decide())).toEqual(["web1 out overridden", "web2 ready held"]);
});

test.for([
  { drainLimit: 1_000, delay: 10_000 },
  { drainLimit: 90_000, delay: 90_000 },
])(
  "removes a failed server after $delay ms if the drain limit is $drainLimit ms",
  ({ delay, drainLimit }) => {
    const harness = new PolicyHarness(withPool({ drainLimit }), webMembers(4));
    expect(
      harness.setMembers([...webMembers(3), member("web4", { status: "failed" })]).deadline,
    ).toBe(harness.now + delay);
    expect(poolServers(harness.advance(delay - 1))).toHaveLength(4);
    expect(poolServers(harness.advance(1))).toHaveLength(3);
  },
);

test("changes the version for a change of tags, but not of their order", () => {
  const [first, reordered, changed] = [
    { a: "1", b: "2" },
    { b: "2", a: "1" },
    { a: "1", b: "3" },
  ].map(
    (tags) => new PolicyHarness(edgeConfig, [member("web1", { tags })]).decide().desired.version,
  );
  expect(first).toHaveLength(12);
  expect([reordered === first, changed === first]).toEqual([true, false]);
});

describe("an exclusive pool", () => {
  const config = (changes: Partial<PoolConfig> = {}): BalancerConfig => ({
    ...edgeConfig,
    pools: [{ ...primaryPool, ...changes }],
  });
  const db = (name: string, status: LbMember["status"] = "alive") =>
    member(name, { status, tags: { role: "primary" } });
  const states = (harness: PolicyHarness) => serverStates(harness.decide(), "primary");

  test("lists the last eight primaries as rivals for the removal delay", () => {
    const harness = new PolicyHarness(config(), [db("db10")]);
    for (let number = 11; number <= 20; number += 1) harness.setMembers([db(`db${number}`)]);
    expect(harness.decide().deadline).toBe(harness.now + 10_000);
    harness.advance(9_999);
    expect(states(harness)).toHaveLength(9);
    harness.advance(1);
    expect(states(harness)).toEqual(["db20 ready alive"]);
  });

  test("lists a failed member for the removal delay", () => {
    const harness = new PolicyHarness(config(), [db("db1"), db("db2")]);
    expect(harness.setMembers([db("db1"), db("db2", "failed")]).deadline).toBe(
      harness.now + 10_000,
    );
    harness.advance(9_999);
    expect(states(harness)).toEqual(["db1 ready alive", "db2 out failed"]);
    harness.advance(1);
    expect(states(harness)).toEqual(["db1 ready alive"]);
  });

  test.for([
    { result: undefined, before: "db1 drain failed", duration: 1_400 },
    { result: "yes", before: "db1 ready disputed", duration: 300_000 },
  ] as const)(
    "lists a failed primary as $before for $duration ms, also across a restart",
    ({ before, duration, result }) => {
      const harness = new PolicyHarness(config({ probe: tcpCheck }), [db("db1")]);
      if (result) harness.checkResults.set("10.0.0.1:5432", result);
      expect(harness.setMembers([db("db1", "failed")]).deadline).toBeLessThanOrEqual(
        harness.now + duration,
      );
      harness.advance(100);
      harness.restart(50);
      harness.advance(duration - 151);
      expect(states(harness)).toEqual([before]);
      expect(harness.decide().deadline).toBe(harness.now + 1);
      expect(readyNodes(harness.advance(1), "primary")).toEqual([]);
      expect(states(harness)).not.toEqual([before]);
    },
  );

  test.for([
    { admission: "out", expected: ["db1 out overridden"] },
    { admission: "drain", expected: ["db1 drain overridden"] },
  ] as const)(
    "applies the override $admission to a live and to a held primary",
    ({ admission, expected }) => {
      for (const members of [[db("db1")], []]) {
        const harness = new PolicyHarness(
          config({ exclusive: { epochTag: "e", noPrimary: "hold" } }),
          [db("db1")],
        );
        harness.execute({ kind: "override", node: "db1", admission });
        expect(formatHolds(harness.setMembers(members))).toEqual([]);
        expect(states(harness)).toEqual(expected);
      }
    },
  );

  test("does not release a live primary on lb accept", () => {
    expect(new PolicyHarness(config(), [db("db1")]).execute({ kind: "accept" })).toBe(
      "no servers are held",
    );
  });

  test("keeps an unknown primary after a restart until the grace period ends", () => {
    const harness = new PolicyHarness(config(), [db("db1")]);
    harness.restart();
    harness.setMembers([]);
    expect(harness.advance(10_999).deadline).toBe(harness.now + 1);
    expect(states(harness)).toEqual(["db1 ready held"]);
    expect(readyNodes(harness.advance(1), "primary")).toEqual([]);
  });
});
