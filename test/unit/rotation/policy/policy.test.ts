import { describe, expect, test } from "vitest";
import type { BalancerConfig, PoolConfig } from "../../../../src/rotation/config/config.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import {
  createView,
  edgeConfig,
  formatHolds,
  member,
  PolicyHarness,
  poolServers,
  readyNodes,
  serverStates,
  settleConfig,
  tcpCheck,
  webMembers,
  webPool,
} from "../../../support/lb/policy.ts";
import type { LbMemberOverrides } from "../../../support/members.ts";

/** Returns `members` with the named members replaced according to `changes`. */
function withChanges(
  members: readonly LbMember[],
  changes: Record<string, LbMemberOverrides>,
): LbMember[] {
  return members.map((current) => {
    const traits = changes[current.name];
    return traits === undefined ? current : member(current.name, traits);
  });
}

function withPool(
  changes: Partial<PoolConfig>,
  overrides: Partial<BalancerConfig> = {},
): BalancerConfig {
  return { ...edgeConfig, ...overrides, pools: [{ ...webPool, ...changes }] };
}

describe("Policy: member status and tags", () => {
  test.for<[LbMemberOverrides, string | undefined]>([
    [{}, "web2 ready alive"],
    [{ tags: { state: "ready" } }, "web2 ready alive"],
    [{ tags: { state: "draining" } }, "web2 drain draining"],
    [{ tags: { state: "maint" } }, "web2 drain maintenance"],
    [{ tags: { state: "starting" } }, "web2 drain starting"],
    [{ tags: { state: "reday" } }, "web2 drain maintenance"],
    [{ tags: { state: "" } }, "web2 drain maintenance"],
    [{ tags: { weight: "0" } }, "web2 drain draining"],
    [{ status: "leaving" }, "web2 drain left"],
    [{ status: "left" }, undefined],
    [{ status: "failed" }, "web2 out failed"],
    [{ status: "none" }, undefined],
    [{ suspected: true }, "web2 drain suspected"],
    [{ tags: { role: "db" } }, undefined],
  ])("maps a member with %j to %s", ([traits, expected]) => {
    const members = webMembers(4);
    const harness = new PolicyHarness(edgeConfig, members);
    const decision = harness.setMembers(withChanges(members, { web2: traits }));
    expect(serverStates(decision).find((line) => line.startsWith("web2 "))).toBe(expected);
    expect(readyNodes(decision).filter((node) => node !== "web2")).toEqual([
      "web1",
      "web3",
      "web4",
    ]);
  });

  test("takes the address, port and weight from tags", () => {
    const harness = new PolicyHarness(edgeConfig, [
      member("web1", { tags: { lb_addr: "2001:db8::0:1", port: "8080", weight: "256" } }),
    ]);
    expect(poolServers(harness.decide())).toMatchObject([
      { node: "web1", ip: "2001:db8::1", port: 8080, weight: 256 },
    ]);
  });

  test("drops a failed server from the list after the removal delay", () => {
    const members = webMembers(4);
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(withChanges(members, { web1: { status: "failed" } }));
    expect(serverStates(harness.advance(9_999))).toContain("web1 out failed");
    expect(serverStates(harness.advance(1))).toEqual([
      "web2 ready alive",
      "web3 ready alive",
      "web4 ready alive",
    ]);
    expect(harness.decide().deadline).toBeUndefined();
  });

  test("excludes the local member unless include_self is set", () => {
    const members = [member("lb1"), member("web2")];
    expect(readyNodes(new PolicyHarness(edgeConfig, members).decide())).toEqual(["web2"]);
    expect(
      readyNodes(new PolicyHarness(withPool({ includeSelf: true }), members).decide()),
    ).toEqual(["lb1", "web2"]);
  });
});

describe("Policy: address changes", () => {
  test("replaces the server when a member's address changes", () => {
    const members = webMembers(3);
    const harness = new PolicyHarness(edgeConfig, members);
    const decision = harness.setMembers(withChanges(members, { web2: { ip: "10.9.9.9" } }));
    expect(poolServers(decision).map(({ node, ip, admission }) => [node, ip, admission])).toEqual([
      ["web1", "10.0.0.1", "ready"],
      ["web2", "10.9.9.9", "ready"],
      ["web3", "10.0.0.3", "ready"],
    ]);
    expect(decision.desired.holds).toEqual([]);
  });

  test("keeps the old address out of rotation when a failed member rejoins at a new address", () => {
    const members = webMembers(3);
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(withChanges(members, { web2: { status: "failed" } }));
    const decision = harness.setMembers(withChanges(members, { web2: { ip: "10.9.9.9" } }));
    expect(poolServers(decision).map(({ ip, admission, cause }) => [ip, admission, cause])).toEqual(
      [
        ["10.0.0.1", "ready", "alive"],
        ["10.0.0.2", "out", "failed"],
        ["10.9.9.9", "ready", "alive"],
        ["10.0.0.3", "ready", "alive"],
      ],
    );
  });

  test("replaces a failed server retained by the panic threshold when its member rejoins at a new address", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(1));
    expect(serverStates(harness.setMembers(webMembers(1, { status: "failed" })))).toEqual([
      "web1 ready held",
    ]);
    const decision = harness.setMembers([member("web1", { ip: "10.9.9.9" })]);
    expect(poolServers(decision).map(({ ip, admission }) => [ip, admission])).toEqual([
      ["10.0.0.1", "out"],
      ["10.9.9.9", "ready"],
    ]);
  });

  test("drops a failed server when a new member takes over its address", () => {
    const members = webMembers(3);
    const harness = new PolicyHarness(edgeConfig, members);
    const failed = withChanges(members, { web1: { status: "failed" } });
    harness.setMembers(failed);
    const decision = harness.setMembers([...failed, member("web9", { ip: "10.0.0.1" })]);
    expect(serverStates(decision)).toEqual([
      "web2 ready alive",
      "web3 ready alive",
      "web9 ready alive",
    ]);
    expect(decision.desired.refused).toEqual([]);
  });
});

describe("Policy: two members at one gossip address", () => {
  const atSharedAddress = (name: string, traits: LbMemberOverrides = {}): LbMember =>
    member(name, { ip: "10.0.0.1", gossipPort: 7946, ...traits });
  const web2 = member("web2");

  test("evicts a member when a newer one uses its gossip address and does not restore it when the newer one leaves", () => {
    const harness = new PolicyHarness(edgeConfig, [atSharedAddress("web1"), web2]);
    expect(
      readyNodes(harness.setMembers([atSharedAddress("web1"), web2, atSharedAddress("web9")])),
    ).toEqual(["web2", "web9"]);
    expect(
      serverStates(
        harness.setMembers([
          atSharedAddress("web1"),
          web2,
          atSharedAddress("web9", { status: "leaving" }),
        ]),
      ),
    ).toEqual(["web2 ready alive", "web9 drain left"]);
    const left = atSharedAddress("web9", { status: "left" });
    expect(readyNodes(harness.setMembers([atSharedAddress("web1"), web2, left]))).toEqual(["web2"]);
    expect(
      readyNodes(harness.setMembers([atSharedAddress("web1", { status: "failed" }), web2, left])),
    ).toEqual(["web2"]);
    expect(readyNodes(harness.setMembers([atSharedAddress("web1"), web2, left]))).toEqual([
      "web1",
      "web2",
    ]);
  });

  test("restores an evicted member after 30 s if the cluster never declares it dead", () => {
    const harness = new PolicyHarness(edgeConfig, [atSharedAddress("web1"), web2]);
    harness.setMembers([atSharedAddress("web1"), web2, atSharedAddress("web9")]);
    harness.setMembers([atSharedAddress("web1"), web2]);
    expect(readyNodes(harness.advance(29_999))).toEqual(["web2"]);
    expect(readyNodes(harness.advance(1))).toEqual(["web1", "web2"]);
  });

  test("takes a member out of rotation when a member of another pool reuses its gossip address, even if its health checks pass", () => {
    const harness = new PolicyHarness(withPool({ probe: tcpCheck }), [
      atSharedAddress("web1"),
      web2,
    ]);
    harness.checkResults.set("10.0.0.1:80", "yes").set("10.0.0.2:80", "yes");
    harness.decide();
    const db = atSharedAddress("db1", { tags: { role: "db" } });
    expect(serverStates(harness.setMembers([atSharedAddress("web1"), web2, db]))).toEqual([
      "web1 out failed",
      "web2 ready alive",
    ]);
  });

  test("keeps two members with the same IP in rotation if their gossip ports differ", () => {
    const harness = new PolicyHarness(edgeConfig, [atSharedAddress("web1"), web2]);
    const neighbour = atSharedAddress("web9", { gossipPort: 7947, tags: { port: "81" } });
    expect(readyNodes(harness.setMembers([atSharedAddress("web1"), web2, neighbour]))).toEqual([
      "web1",
      "web2",
      "web9",
    ]);
  });
});

describe("Policy: suspect members", () => {
  const members = webMembers(8);
  const suspected = (count: number): LbMember[] => [
    ...webMembers(count, { suspected: true }),
    ...members.slice(count),
  ];

  test.for([
    { servers: 1, share: 0.25, out: 0 },
    { servers: 2, share: 0.25, out: 1 },
    { servers: 3, share: 0.25, out: 1 },
    { servers: 8, share: 0.25, out: 2 },
    { servers: 11, share: 0.25, out: 2 },
    { servers: 8, share: 1, out: 7 },
    { servers: 8, share: 0, out: 0 },
    { servers: 100, share: 0.29, out: 29 },
  ])("drains $out of $servers suspects with max_suspects $share", ({ servers, share, out }) => {
    const harness = new PolicyHarness(withPool({ maxSuspects: share }), webMembers(servers));
    const decision = harness.setMembers(webMembers(servers, { suspected: true }));
    expect(poolServers(decision).filter(({ admission }) => admission === "drain")).toHaveLength(
      out,
    );
    expect(harness.setMembers(webMembers(servers)).desired.pools).toEqual(
      new PolicyHarness(withPool({ maxSuspects: share }), webMembers(servers)).decide().desired
        .pools,
    );
  });

  test("stops taking suspect members out of rotation at max_suspects and does not restore those already removed", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    const late = withChanges(members, { web7: { suspected: true }, web8: { suspected: true } });
    harness.setMembers(late);
    const decision = harness.setMembers(
      withChanges(late, { web1: { suspected: true }, web2: { suspected: true } }),
    );
    expect(readyNodes(decision)).toEqual(["web1", "web2", "web3", "web4", "web5", "web6"]);
  });

  test("removes a suspect, reduces its weight or leaves it unchanged, according to on_suspect", () => {
    const takenOut = new PolicyHarness(withPool({ onSuspect: "out" }), members).setMembers(
      suspected(1),
    );
    expect(serverStates(takenOut)).toContain("web1 out suspected");
    const reduced = new PolicyHarness(withPool({ onSuspect: "weight" }), members).setMembers(
      suspected(1),
    );
    expect(poolServers(reduced)[0]).toMatchObject({
      admission: "ready",
      weight: 10,
      cause: "suspected",
    });
    expect(
      readyNodes(
        new PolicyHarness(withPool({ onSuspect: "none" }), members).setMembers(suspected(8)),
      ),
    ).toHaveLength(8);
  });

  test("ignores suspicion while the local agent is degraded", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    const degraded = { health: { isolated: false, awareness: 1 } };
    expect(readyNodes(harness.setMembers(suspected(2), degraded))).toHaveLength(8);
    expect(readyNodes(harness.setMembers(suspected(2)))).toHaveLength(6);
  });

  test("keeps a suspect member out of rotation if the local agent later becomes degraded", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    expect(serverStates(harness.setMembers(suspected(1)))).toContain("web1 drain suspected");
    const degraded = { health: { isolated: false, awareness: 8 } };
    expect(serverStates(harness.setMembers(suspected(1), degraded))).toContain(
      "web1 drain suspected",
    );
    expect(readyNodes(harness.setMembers(suspected(2), degraded))).toHaveLength(7);
    expect(readyNodes(harness.setMembers(members, degraded))).toHaveLength(8);
  });

  test("takes a suspect member with a failing health check out of rotation only if the local awareness score is at most 3", () => {
    const harness = new PolicyHarness(withPool({ probe: tcpCheck }), members);
    for (const { ip } of members) harness.checkResults.set(`${ip}:80`, "yes");
    harness.decide();
    harness.checkResults.set("10.0.0.1:80", "no");
    const degraded = (awareness: number) => ({ health: { isolated: false, awareness } });
    expect(readyNodes(harness.setMembers(suspected(1), degraded(4)))).toHaveLength(8);
    expect(serverStates(harness.setMembers(suspected(1), degraded(3)))).toContain(
      "web1 drain suspected",
    );
  });

  test("keeps a suspect member out of rotation only while its health check fails", () => {
    const harness = new PolicyHarness(withPool({ probe: tcpCheck }), members);
    for (const { ip } of members) harness.checkResults.set(`${ip}:80`, "yes");
    harness.decide();
    harness.checkResults.clear();
    const decision = harness.setMembers(suspected(1));
    expect(readyNodes(decision)).toHaveLength(8);
    expect(decision.checkTargets).toEqual([
      { pool: "web", node: "web1", ip: "10.0.0.1", port: 80, probe: tcpCheck },
    ]);
    harness.checkResults.set("10.0.0.1:80", "no");
    expect(serverStates(harness.decide())).toContain("web1 drain suspected");
    harness.checkResults.clear();
    expect(serverStates(harness.decide())).toContain("web1 drain suspected");
    harness.checkResults.set("10.0.0.1:80", "yes");
    expect(readyNodes(harness.decide())).toHaveLength(8);
  });
});

describe("Policy: panic threshold", () => {
  const members = webMembers(8);
  const failed = (count: number): LbMember[] => [
    ...webMembers(count, { status: "failed" }),
    ...members.slice(count),
  ];

  test("removes failed servers as long as at least half of the pool remains in rotation", () => {
    const decision = new PolicyHarness(edgeConfig, members).setMembers(failed(4));
    expect(readyNodes(decision)).toEqual(["web5", "web6", "web7", "web8"]);
    expect(decision.desired.holds).toEqual([]);
  });

  test("keeps all failed servers in rotation when more than half of the pool fails at once", () => {
    const decision = new PolicyHarness(edgeConfig, members).setMembers(failed(5));
    expect(readyNodes(decision)).toHaveLength(8);
    expect(formatHolds(decision)).toEqual(["mass loss: web1 web2 web3 web4 web5"]);
    expect(serverStates(decision)).toContain("web1 ready held");
  });

  test("returns all failed servers to rotation once successive failures exceed half of the pool", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    for (let count = 1; count <= 8; count += 1) {
      const decision = harness.setMembers(failed(count));
      expect(readyNodes(decision)).toHaveLength(count < 5 ? 8 - count : 8);
      harness.advance(2_000);
    }
    expect(formatHolds(harness.decide())).toEqual([
      "mass loss: web1 web2 web3 web4 web5 web6 web7 web8",
    ]);
    // The pool recovers by itself, without removing any server in between.
    for (let count = 7; count >= 0; count -= 1) {
      expect(readyNodes(harness.setMembers(failed(count)))).toHaveLength(8);
      harness.advance(1_000);
    }
    expect(harness.decide().desired.holds).toEqual([]);
    expect(serverStates(harness.decide())).toEqual(
      members.map(({ name }) => `${name} ready alive`),
    );
  });

  test("keeps failed servers in rotation indefinitely while the pool stays below the panic threshold", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(failed(5));
    expect(readyNodes(harness.advance(86_400_000))).toHaveLength(8);
  });

  test("adds joining members while the panic threshold keeps failed servers in rotation", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(failed(8));
    expect(readyNodes(harness.setMembers([...failed(8), member("web9")]))).toContain("web9");
  });

  test("removes failed servers retained by the panic threshold once enough healthy servers have been in rotation for settle_limit", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(failed(5));
    const joined = [...failed(5), ...webMembers(14).slice(8)];
    const decision = harness.setMembers(joined);
    expect(readyNodes(decision)).toHaveLength(14);
    expect(decision.deadline).toBe(harness.now + settleConfig.settleLimit);
    expect(readyNodes(harness.advance(settleConfig.settleLimit))).toHaveLength(9);
    expect(harness.decide().desired.holds).toEqual([]);
  });

  test.for<[string, (harness: PolicyHarness) => void, number]>([
    [
      "their members leave",
      (harness) => harness.setMembers([...webMembers(5, { status: "left" }), ...members.slice(5)]),
      3,
    ],
    ["their members are reaped", (harness) => harness.setMembers(members.slice(5)), 3],
    ["the operator accepts the failures", (harness) => harness.execute({ kind: "accept" }), 3],
    ["their members recover", (harness) => harness.setMembers(members), 8],
  ])("removes failed servers retained by the panic threshold when %s", ([_, endHold, count]) => {
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(failed(5));
    endHold(harness);
    expect(readyNodes(harness.decide())).toHaveLength(count);
    expect(harness.decide().desired.holds).toEqual([]);
    expect(readyNodes(harness.advance(60_000))).toHaveLength(count);
  });

  test("lowers the panic threshold after a graceful scale-down", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(20));
    harness.setMembers([...webMembers(4), ...webMembers(20, { status: "left" }).slice(4)]);
    const decision = harness.setMembers([
      ...webMembers(1, { status: "failed" }),
      ...webMembers(4).slice(1),
      ...webMembers(20, { status: "left" }).slice(4),
    ]);
    expect(readyNodes(decision)).toEqual(["web2", "web3", "web4"]);
  });

  test("computes the panic threshold from the peak pool size in the configured time window", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(failed(2));
    harness.advance(599_000);
    expect(readyNodes(harness.setMembers(failed(5)))).toHaveLength(6);
    const later = new PolicyHarness(edgeConfig, members);
    later.setMembers(failed(2));
    later.advance(600_000);
    expect(readyNodes(later.setMembers(failed(5)))).toHaveLength(3);
  });

  test("keeps failed servers in rotation when removing them would leave fewer than min_servers", () => {
    const guard = { ...edgeConfig.guard, keepShare: 0, minServers: 6 };
    const harness = new PolicyHarness({ ...edgeConfig, guard }, members);
    expect(readyNodes(harness.setMembers(failed(2)))).toHaveLength(6);
    expect(readyNodes(harness.setMembers(failed(3)))).toHaveLength(8);
  });

  test("keeps all failed servers in rotation while the agent is isolated", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    const isolated = { health: { isolated: true, awareness: 0 } };
    const decision = harness.setMembers(failed(1), isolated);
    expect(readyNodes(decision)).toHaveLength(8);
    expect(formatHolds(decision)).toEqual(["isolated: web1"]);
    expect(readyNodes(harness.setMembers(failed(1)))).toHaveLength(8);
    expect(readyNodes(harness.advance(settleConfig.settleLimit))).toHaveLength(7);
  });

  test("keeps servers in rotation for the panic threshold's time window when most members disappear from the member list", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    const decision = harness.setMembers(members.slice(5));
    expect(readyNodes(decision)).toHaveLength(8);
    expect(readyNodes(harness.advance(edgeConfig.guard.window))).toHaveLength(3);
  });

  test("keeps the servers in rotation when all members get invalid tags at once", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    const decision = harness.setMembers(webMembers(8, { tags: { port: "8o" } }));
    expect(serverStates(decision)).toEqual(members.map(({ name }) => `${name} ready held`));
    expect(poolServers(decision).every(({ port }) => port === 80)).toBe(true);
    expect(decision.desired.refused).toHaveLength(8);
    const fixed = harness.setMembers(webMembers(8, { tags: { port: "81" } }));
    expect(poolServers(fixed).every(({ port }) => port === 81)).toBe(true);
  });

  test("keeps the last server in rotation when it fails", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(1));
    const decision = harness.setMembers(webMembers(1, { status: "failed" }));
    expect(serverStates(decision)).toEqual(["web1 ready held"]);
    expect(formatHolds(decision)).toEqual(["last server: web1"]);
  });

  test.for([
    { allowEmpty: false, left: ["web1 ready held"] },
    { allowEmpty: true, left: [] },
  ])(
    "removes the last server when its member leaves only if allow_empty is true (allow_empty: $allowEmpty)",
    ({ allowEmpty, left }) => {
      const harness = new PolicyHarness(
        { ...edgeConfig, guard: { ...edgeConfig.guard, allowEmpty } },
        webMembers(2),
      );
      harness.setMembers([...webMembers(1), ...webMembers(2, { status: "left" }).slice(1)]);
      expect(serverStates(harness.setMembers(webMembers(2, { status: "left" })))).toEqual(left);
      expect(serverStates(harness.setMembers([]))).toEqual(left);
      expect(readyNodes(harness.setMembers([member("web3")]))).toEqual(["web3"]);
      harness.execute({ kind: "accept" });
      expect(readyNodes(harness.setMembers([member("web3")]))).toEqual(["web3"]);
    },
  );

  test("drains the last server when its member requests it", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(1));
    expect(
      serverStates(harness.setMembers(webMembers(1, { tags: { state: "draining" } }))),
    ).toEqual(["web1 drain draining"]);
    expect(serverStates(harness.setMembers(webMembers(1, { status: "left" })))).toEqual([]);
  });

  test("keeps a failed server in rotation when the only other server is draining", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(2));
    const draining = member("web1", { tags: { state: "draining" } });
    harness.setMembers([draining, member("web2")]);
    expect(
      readyNodes(harness.setMembers([draining, member("web2", { status: "failed" })])),
    ).toEqual(["web2"]);
  });

  test("keeps failed servers retained by the panic threshold in rotation across an agent restart", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    harness.setMembers(failed(5));
    harness.restart();
    expect(harness.decide().desired.frozen).toBe(true);
    expect(readyNodes(harness.advance(3_600_000))).toHaveLength(8);
    harness.execute({ kind: "accept", pool: "web" });
    expect(readyNodes(harness.decide())).toHaveLength(3);
  });

  test("rejects the accept command for an unknown pool", () => {
    expect(() => new PolicyHarness().execute({ kind: "accept", pool: "wbe" })).toThrow(
      "unknown pool wbe (available: web)",
    );
  });
});

describe("Policy: health checks", () => {
  const members = webMembers(8);
  const config = withPool({ probe: tcpCheck });
  const setResults = (harness: PolicyHarness, value: "yes" | "no", from = 1, to = 8): void => {
    for (let index = from; index <= to; index += 1)
      harness.checkResults.set(`10.0.0.${index}:80`, value);
  };
  const createHealthyPool = (): PolicyHarness => {
    const harness = new PolicyHarness(config, members);
    setResults(harness, "yes");
    harness.decide();
    return harness;
  };

  test("keeps a failed member whose health checks pass in rotation at a tenth of its weight until dispute_limit", () => {
    const harness = createHealthyPool();
    const failed = withChanges(members, { web1: { status: "failed" } });
    const decision = harness.setMembers(failed);
    expect(poolServers(decision)[0]).toMatchObject({
      admission: "ready",
      cause: "disputed",
      weight: 10,
    });
    expect(serverStates(harness.advance(edgeConfig.guard.disputeLimit - 1))).toContain(
      "web1 ready disputed",
    );
    expect(serverStates(harness.advance(1))).toContain("web1 out failed");
  });

  test("does not restore a failed member after a failed check, even if later checks pass", () => {
    const harness = createHealthyPool();
    const failed = withChanges(members, { web1: { status: "failed" } });
    setResults(harness, "no", 1, 1);
    expect(serverStates(harness.setMembers(failed))).toContain("web1 out failed");
    setResults(harness, "yes", 1, 1);
    expect(serverStates(harness.decide())).toContain("web1 out failed");
    harness.restart();
    harness.setMembers(failed);
    expect(readyNodes(harness.advance(60_000))).not.toContain("web1");
    expect(readyNodes(harness.setMembers(members))).toContain("web1");
  });

  test("keeps a failed member out of rotation if a health check failed while it was suspect, even if later checks pass", () => {
    const harness = createHealthyPool();
    setResults(harness, "no", 1, 1);
    harness.setMembers(withChanges(members, { web1: { suspected: true } }));
    setResults(harness, "yes", 1, 1);
    const failed = withChanges(members, { web1: { status: "failed" } });
    expect(serverStates(harness.setMembers(failed))).toContain("web1 out failed");
  });

  test("keeps a pool's only server in rotation after it fails, but removes it if health checks recover while its member is still failed", () => {
    const harness = new PolicyHarness(config, webMembers(1));
    setResults(harness, "no", 1, 1);
    const failed = webMembers(1, { status: "failed" });
    expect(serverStates(harness.setMembers(failed))).toEqual(["web1 ready held"]);
    setResults(harness, "yes", 1, 1);
    expect(serverStates(harness.decide())).toEqual(["web1 out failed"]);
    expect(readyNodes(harness.setMembers(webMembers(1)))).toEqual(["web1"]);
  });

  test("keeps all servers of a failed pool in rotation when their health checks pass again, as after a partition", () => {
    const harness = createHealthyPool();
    setResults(harness, "no");
    harness.setMembers(webMembers(8, { status: "failed" }));
    setResults(harness, "yes");
    expect(readyNodes(harness.decide())).toHaveLength(8);
  });

  test("drains a failed member's server when the health check detects a different service at its address", () => {
    const harness = new PolicyHarness(config, members.slice(0, 7));
    setResults(harness, "yes");
    harness.fingerprints.set("10.0.0.1:80", "200 nginx");
    harness.setMembers(members);
    harness.fingerprints.set("10.0.0.8:80", "200 nginx");
    harness.setMembers([...members.slice(0, 7), member("web8", { tags: { state: "draining" } })]);
    harness.setMembers(members);
    const failed = withChanges(members, { web1: { status: "failed" }, web8: { status: "failed" } });
    expect(serverStates(harness.setMembers(failed))).toContain("web8 ready disputed");
    harness.fingerprints.set("10.0.0.8:80", "404 other");
    expect(serverStates(harness.decide())).toContain("web8 drain failed");
    harness.fingerprints.set("10.0.0.8:80", "200 nginx");
    expect(serverStates(harness.decide())).toContain("web8 drain failed");
    expect(serverStates(harness.advance(60_000)).join()).not.toContain("web8");
  });

  test("removes a failed server retained by the panic threshold if its service port responds but its gossip port does not", () => {
    const withGossipPort = webMembers(3, { gossipPort: 7946 });
    const harness = new PolicyHarness(config, withGossipPort);
    setResults(harness, "no", 1, 3);
    harness.setMembers(webMembers(3, { gossipPort: 7946, status: "failed" }));
    setResults(harness, "yes", 1, 2);
    harness.checkResults.set("10.0.0.1:7946", "no");
    harness.checkResults.set("10.0.0.2:7946", "yes");
    expect(readyNodes(harness.decide())).toEqual(["web2", "web3"]);
  });

  test("keeps a pool in rotation indefinitely when all its members have failed but their health checks pass", () => {
    const harness = createHealthyPool();
    const failed = webMembers(8, { status: "failed" });
    expect(readyNodes(harness.setMembers(failed))).toHaveLength(8);
    expect(readyNodes(harness.advance(86_400_000))).toHaveLength(8);
    expect(serverStates(harness.setMembers(members))).toEqual(
      members.map(({ name }) => `${name} ready alive`),
    );
  });

  test("drains a failed member's server while its health checks pass and disables it on the first failed check", () => {
    const harness = createHealthyPool();
    harness.checkResults.delete("10.0.0.1:80");
    const decision = harness.setMembers(withChanges(members, { web1: { status: "failed" } }));
    expect(serverStates(decision)).toContain("web1 drain failed");
    expect(decision.checkTargets).toEqual([
      { pool: "web", node: "web1", ip: "10.0.0.1", port: 80, probe: tcpCheck },
    ]);
    setResults(harness, "no", 1, 1);
    expect(serverStates(harness.decide())).toContain("web1 out failed");
  });

  test("takes a failed server out of rotation when no health check result arrives in time", () => {
    const harness = createHealthyPool();
    harness.checkResults.delete("10.0.0.1:80");
    harness.setMembers(withChanges(members, { web1: { status: "failed" } }));
    expect(serverStates(harness.advance(1_400))).toContain("web1 out failed");
  });

  test("removes failed servers despite the panic threshold when their health checks also fail", () => {
    const harness = createHealthyPool();
    setResults(harness, "no", 1, 7);
    const decision = harness.setMembers([...webMembers(7, { status: "failed" }), member("web8")]);
    expect(readyNodes(decision)).toEqual(["web8"]);
  });

  test("keeps all servers in rotation when every member has failed and every health check fails", () => {
    const harness = createHealthyPool();
    setResults(harness, "no");
    expect(readyNodes(harness.setMembers(webMembers(8, { status: "failed" })))).toHaveLength(8);
  });

  test("keeps a joining member pending until its first check passes", () => {
    const harness = createHealthyPool();
    const joined = [...members, member("web9")];
    // The server is not listed until its first result is due, so that a join is a single change.
    expect(serverStates(harness.setMembers(joined)).join()).not.toContain("web9");
    expect(serverStates(harness.advance(200))).toContain("web9 drain pending");
    setResults(harness, "no", 9, 9);
    expect(serverStates(harness.advance(60_000))).toContain("web9 drain pending");
    setResults(harness, "yes", 9, 9);
    expect(serverStates(harness.decide())).toContain("web9 ready alive");
    setResults(harness, "no", 9, 9);
    expect(serverStates(harness.decide())).toContain("web9 ready alive");
  });

  test("marks a joining member ready as soon as its first health check passes", () => {
    const harness = createHealthyPool();
    harness.setMembers([...members, member("web9")]);
    setResults(harness, "yes", 9, 9);
    expect(serverStates(harness.decide())).toContain("web9 ready alive");
  });

  test("checks a drained server again before making it ready", () => {
    const harness = createHealthyPool();
    harness.setMembers([...members.slice(1), member("web1", { tags: { state: "draining" } })]);
    setResults(harness, "no", 1, 1);
    expect(serverStates(harness.setMembers(members))).toContain("web1 drain pending");
  });

  test("puts members in rotation without a passing health check when the pool has no other server", () => {
    const harness = new PolicyHarness(config, webMembers(2));
    expect(readyNodes(harness.decide())).toEqual(["web1", "web2"]);
    setResults(harness, "no", 1, 2);
    expect(readyNodes(harness.decide())).toEqual(["web1", "web2"]);
    setResults(harness, "yes", 1, 1);
    expect(serverStates(harness.decide())).toEqual(["web1 ready alive", "web2 drain pending"]);
  });

  test("puts a joining member in rotation when no health check result arrives in time", () => {
    const harness = createHealthyPool();
    harness.setMembers([...members, member("web9")]);
    expect(serverStates(harness.advance(1_399))).toContain("web9 drain pending");
    expect(serverStates(harness.advance(1))).toContain("web9 ready alive");
  });
});

describe("Policy: warm-up", () => {
  test("freezes the desired state and keeps the saved servers until the agent has joined the cluster", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(4));
    harness.decide();
    harness.restart();
    const decision = harness.setMembers([], { joined: false });
    expect(decision.desired.frozen).toBe(true);
    expect(readyNodes(decision)).toHaveLength(4);
    expect(harness.advance(3_600_000).desired.frozen).toBe(true);
  });

  test("ends the warm-up once the agent has joined and membership has been stable for settle_time", () => {
    const harness = new PolicyHarness(edgeConfig, [], true);
    expect(harness.setMembers([], { joined: false }).desired.frozen).toBe(true);
    harness.now += 5_000;
    expect(harness.setMembers(webMembers(1)).desired.frozen).toBe(true);
    harness.now += 999;
    expect(harness.setMembers(webMembers(2)).desired.frozen).toBe(true);
    const { deadline } = harness.decide();
    expect(deadline).toBe(harness.now + 1_000);
    harness.now += 1_000;
    expect(harness.decide().desired.frozen).toBe(false);
    expect(readyNodes(harness.decide())).toEqual(["web1", "web2"]);
  });

  test("ends the warm-up after settle_limit even if membership keeps changing", () => {
    const harness = new PolicyHarness(edgeConfig, [], true);
    for (let count = 1; count < 20; count += 1) {
      expect(harness.setMembers(webMembers(count)).desired.frozen).toBe(true);
      harness.now += 500;
    }
    harness.now += 500;
    expect(harness.setMembers(webMembers(20)).desired.frozen).toBe(false);
  });

  test("keeps a saved server in rotation for up to settle_limit after a restart while its member is still unknown", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(4));
    harness.decide();
    harness.restart();
    harness.setMembers(webMembers(3));
    const decision = harness.advance(settleConfig.settleTime);
    expect(decision.desired.frozen).toBe(false);
    expect(serverStates(decision)).toContain("web4 ready held");
    expect(formatHolds(decision)).toEqual(["warm-up: web4"]);
    expect(readyNodes(harness.advance(settleConfig.settleLimit))).toEqual(["web1", "web2", "web3"]);
  });

  test("does not return a suspended server to rotation after a restart while its member is unknown", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(4));
    harness.setMembers(withChanges(webMembers(4), { web4: { suspected: true } }));
    harness.restart();
    harness.setMembers(webMembers(3));
    const decision = harness.advance(settleConfig.settleTime);
    expect(readyNodes(decision)).toEqual(["web1", "web2", "web3"]);
  });

  test("ignores invalid saved state", () => {
    for (const junk of [null, 7, "x", [], { version: 1, pools: { web: [{ node: "$(x)" }, 3] } }]) {
      const policy = new BalancerPolicy(edgeConfig, { settleTime: 0, settleLimit: 0 }, junk);
      const decision = policy.decide(0, createView(webMembers(2)), { result: () => "unknown" });
      expect(serverStates(decision)).toEqual(["web1 ready alive", "web2 ready alive"]);
    }
  });

  test("skips the warm-up when both settle times are 0", () => {
    const policy = new BalancerPolicy(edgeConfig, { settleTime: 0, settleLimit: 0 });
    const decision = policy.decide(0, createView(webMembers(2)), { result: () => "unknown" });
    expect(decision.desired.frozen).toBe(false);
  });
});

test("marks a pool as unverified while its only ready servers have not passed a health check", () => {
  const harness = new PolicyHarness(withPool({ probe: tcpCheck }));
  const isUnverified = () => harness.decide().desired.pools[0]?.isUnverified === true;
  expect(isUnverified()).toBe(false);
  harness.checkResults.set("10.0.0.1:80", "no");
  expect(readyNodes(harness.setMembers(webMembers(1)))).toEqual(["web1"]);
  expect(isUnverified()).toBe(true);
  harness.checkResults.set("10.0.0.1:80", "yes");
  expect(isUnverified()).toBe(false);
});

test("waits for a new health check result when a failed member rejoins", () => {
  const harness = new PolicyHarness(withPool({ probe: tcpCheck }), webMembers(3));
  for (const host of [1, 2, 3]) harness.checkResults.set(`10.0.0.${host}:80`, "yes");
  harness.decide();
  harness.checkResults.set("10.0.0.4:80", "unknown");
  harness.setMembers(webMembers(4));
  harness.checkResults.set("10.0.0.4:80", "no");
  harness.setMembers(withChanges(webMembers(4), { web4: { status: "failed" } }));
  harness.advance(5_000);
  harness.checkResults.set("10.0.0.4:80", "unknown");
  expect(readyNodes(harness.setMembers(webMembers(4)))).toEqual(["web1", "web2", "web3"]);
  harness.checkResults.set("10.0.0.4:80", "yes");
  expect(readyNodes(harness.decide())).toContain("web4");
});

describe("Policy: servers that were admitted before their first health check", () => {
  const startPool = () => {
    const harness = new PolicyHarness(withPool({ probe: tcpCheck }));
    for (const host of [1, 2, 3, 4]) harness.checkResults.set(`10.0.0.${host}:80`, "unknown");
    expect(readyNodes(harness.setMembers(webMembers(3)))).toEqual(["web1", "web2", "web3"]);
    harness.checkResults.set("10.0.0.1:80", "yes");
    return harness;
  };

  test("stay in rotation when another server passes its check first", () => {
    const harness = startPool();
    expect(readyNodes(harness.decide())).toEqual(["web1", "web2", "web3"]);
    harness.checkResults.set("10.0.0.2:80", "yes");
    expect(readyNodes(harness.decide())).toEqual(["web1", "web2", "web3"]);
  });

  test("leave rotation when their own check fails", () => {
    const harness = startPool();
    harness.checkResults.set("10.0.0.2:80", "no");
    expect(readyNodes(harness.decide())).toEqual(["web1", "web3"]);
  });

  test("keep the pool unverified until each of them has a result", () => {
    const harness = startPool();
    harness.checkResults.set("10.0.0.2:80", "no");
    expect(harness.decide().desired.pools[0]?.isUnverified).toBe(true);
    harness.checkResults.set("10.0.0.3:80", "yes");
    expect(harness.decide().desired.pools[0]?.isUnverified).toBeUndefined();
  });

  test("stay in rotation when the only server that has passed is disputed", () => {
    const harness = startPool();
    harness.decide();
    const first = harness.setMembers(withChanges(webMembers(3), { web1: { status: "failed" } }));
    expect(readyNodes(first)).toEqual(expect.arrayContaining(["web2", "web3"]));
    expect(harness.decide().desired).toEqual(first.desired);
  });

  test("do not cause a later member to be admitted without a check", () => {
    expect(readyNodes(startPool().setMembers(webMembers(4)))).toEqual(["web1", "web2", "web3"]);
  });
});

describe("Policy: flap damping", () => {
  const members = webMembers(6);
  const flap = (
    harness: PolicyHarness,
    times: number,
    names: readonly string[] = ["web1"],
  ): void => {
    for (let time = 0; time < times; time += 1) {
      harness.setMembers(
        withChanges(members, Object.fromEntries(names.map((name) => [name, { status: "failed" }]))),
      );
      harness.advance(500);
      harness.setMembers(members);
      harness.advance(500);
    }
  };

  test("suppresses a flapping member until its penalty has decayed", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    flap(harness, 3);
    expect(readyNodes(harness.decide())).toContain("web1");
    flap(harness, 1);
    const decision = harness.decide();
    expect(serverStates(decision)).toContain("web1 drain damped");
    const [damped] = decision.damped;
    expect(damped).toMatchObject({ node: "web1" });
    expect(damped?.penalty).toBeGreaterThan(3);
    expect(decision.deadline).toBe(damped?.until);
    expect(formatHolds(decision)).toEqual(["damped: web1"]);
    harness.now = (damped?.until ?? 0) - 1;
    expect(serverStates(harness.decide())).toContain("web1 drain damped");
    harness.now += 1;
    expect(serverStates(harness.decide())).toContain("web1 ready alive");
    expect(harness.decide().damped[0]?.penalty).toBeLessThanOrEqual(1.001);
  });

  test("gives no penalty to a member that is removed because its tags are rejected", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    const tags = new Map([...members[0].tags, ["port", "http"]]);
    harness.setMembers([{ ...members[0], tags }, ...members.slice(1)]);
    harness.advance(500);
    const decision = harness.decide();
    expect(decision.desired.refused).toMatchObject([{ node: "web1" }]);
    expect(readyNodes(decision)).not.toContain("web1");
    expect(decision.damped).toEqual([]);
  });

  test("keeps a flap-damped member drained when it fails again, even if its health checks pass", () => {
    const harness = new PolicyHarness(withPool({ probe: tcpCheck }), members);
    const setAllResults = (result: "yes" | "no"): void => {
      for (const { ip } of members) harness.checkResults.set(`${ip}:80`, result);
    };
    setAllResults("yes");
    harness.decide();
    for (let time = 0; time < 5; time += 1) {
      harness.checkResults.set("10.0.0.1:80", "no");
      flap(harness, 1);
      setAllResults("yes");
      harness.advance(500);
    }
    expect(serverStates(harness.decide())).toContain("web1 drain damped");
    const failed = withChanges(members, { web1: { status: "failed" } });
    expect(serverStates(harness.setMembers(failed))).toContain("web1 drain damped");
  });

  test("limits how long a flapping member is suppressed by capping its penalty", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    flap(harness, 100);
    const [damped] = harness.decide().damped;
    expect((damped?.until ?? 0) - harness.now).toBeLessThanOrEqual(60_000);
  });

  test("does not suppress a flapping server if that would take the pool below the panic threshold", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    for (const { name } of members) flap(harness, 4, [name]);
    expect(readyNodes(harness.decide())).toHaveLength(3);
    const single = new PolicyHarness(edgeConfig, webMembers(1));
    for (let time = 0; time < 9; time += 1) {
      single.setMembers(webMembers(1, { status: "failed" }));
      expect(readyNodes(single.setMembers(webMembers(1)))).toEqual(["web1"]);
    }
  });

  test("adds no flap penalty for a leave, a drain or a failure while the pool is below the panic threshold", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    for (let time = 0; time < 9; time += 1) {
      harness.setMembers(
        withChanges(members, {
          web1: { status: "leaving" },
          web2: { tags: { state: "draining" } },
        }),
      );
      harness.setMembers(withChanges(members, { web1: { status: "left" } }));
      harness.setMembers(members);
      harness.setMembers(webMembers(6, { status: "failed" }));
      harness.setMembers(members);
    }
    expect(harness.decide().damped).toEqual([]);
  });

  test("clears a member's flap penalty on lb forgive", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    flap(harness, 4);
    expect(harness.execute({ kind: "forgive", node: "web1" })).toBe("web1: flap penalty cleared");
    expect(readyNodes(harness.decide())).toContain("web1");
    expect(harness.execute({ kind: "forgive", node: "web1" })).toBe(
      "web1: no flap penalty to clear",
    );
  });

  test("keeps flap penalties across an agent restart", () => {
    const harness = new PolicyHarness(edgeConfig, members);
    flap(harness, 4);
    const { until } = harness.decide().damped[0] ?? {};
    const remaining = (until ?? 0) - harness.now;
    harness.restart(2_000);
    const decision = harness.advance(settleConfig.settleTime);
    expect(serverStates(decision)).toContain("web1 drain damped");
    expect((decision.damped[0]?.until ?? 0) - 5_000).toBeCloseTo(remaining - 2_000);
  });

  test("keeps flapping members in rotation when flap damping is disabled", () => {
    const harness = new PolicyHarness({ ...edgeConfig, damping: undefined }, members);
    flap(harness, 9);
    expect(readyNodes(harness.decide())).toContain("web1");
    expect(harness.decide().damped).toEqual([]);
  });
});

describe("Policy: overrides", () => {
  test.for([
    { admission: "out", members: webMembers(2), expected: "web1 out overridden" },
    { admission: "drain", members: webMembers(2), expected: "web1 drain overridden" },
    {
      admission: "ready",
      members: webMembers(2, { tags: { state: "maint" } }),
      expected: "web1 ready overridden",
    },
    {
      admission: "ready",
      members: webMembers(2, { suspected: true }),
      expected: "web1 ready overridden",
    },
    {
      admission: "ready",
      members: webMembers(2, { status: "failed" }),
      expected: "web1 ready overridden",
    },
  ] as const)(
    "an admin override sets the server status to $expected until it expires",
    ({ admission, members, expected }) => {
      const harness = new PolicyHarness(edgeConfig, webMembers(2));
      harness.execute({ kind: "override", node: "web1", admission, until: harness.now + 60_000 });
      const decision = harness.setMembers(members);
      expect(serverStates(decision)).toContain(expected);
      expect(decision.deadline).toBeLessThanOrEqual(harness.now + 60_000);
      expect(serverStates(harness.advance(60_000)).join()).not.toContain("overridden");
    },
  );

  test("keeps an override across a restart until it is cleared", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(2));
    expect(harness.execute({ kind: "override", node: "web1", admission: "out" })).toBe(
      "web1: set to out until the override is removed",
    );
    expect(readyNodes(harness.decide())).toEqual(["web2"]);
    harness.restart();
    expect(readyNodes(harness.advance(60_000))).toEqual(["web2"]);
    harness.execute({ kind: "override", node: "web1", admission: "none" });
    expect(readyNodes(harness.decide())).toEqual(["web1", "web2"]);
  });

  test("excludes a server disabled by an operator from the panic threshold's count of available servers", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(2));
    harness.execute({ kind: "override", node: "web1", admission: "out" });
    harness.decide();
    expect(
      readyNodes(harness.setMembers([member("web1"), member("web2", { status: "failed" })])),
    ).toEqual(["web2"]);
  });

  test("admits an unchecked server as a last resort when an operator disables the only disputed one", () => {
    const config = { ...edgeConfig, pools: [{ ...webPool, probe: tcpCheck }] };
    const harness = new PolicyHarness(config);
    harness.checkResults.set("10.0.0.1:80", "yes").set("10.0.0.2:80", "no");
    harness.setMembers(webMembers(1));
    const decision = harness.setMembers([member("web1", { status: "failed" }), member("web2")]);
    expect(serverStates(decision)).toEqual(["web1 ready disputed", "web2 drain pending"]);
    harness.execute({ kind: "override", node: "web1", admission: "out" });
    expect(readyNodes(harness.decide())).toEqual(["web2"]);
  });

  test("rejects an override for an invalid node name", () => {
    expect(() =>
      new PolicyHarness().execute({ kind: "override", node: "a\nb", admission: "out" }),
    ).toThrow("must be 1 to 128 letters");
  });
});

describe("Policy: determinism", () => {
  test("produces the same desired state and version for any member order", () => {
    const members = webMembers(30);
    const forward = new PolicyHarness(edgeConfig, members).decide().desired;
    const reversed = new PolicyHarness(edgeConfig, [...members].reverse()).decide().desired;
    expect(JSON.stringify(reversed)).toBe(JSON.stringify(forward));
    expect(forward.version).toMatch(/^[0-9a-f]{12}$/);
    expect(new PolicyHarness(edgeConfig, webMembers(29)).decide().desired.version).not.toBe(
      forward.version,
    );
  });
});
