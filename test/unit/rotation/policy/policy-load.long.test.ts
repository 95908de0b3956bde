import { describe, expect, test } from "vitest";
import type { BalancerConfig } from "../../../../src/rotation/config/config.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { parseSelector } from "../../../../src/rotation/model/selector.ts";
import {
  edgeConfig,
  member,
  PolicyHarness,
  poolServers,
  readyNodes,
  tcpCheck,
  webMembers,
  webPool,
} from "../../../support/lb/policy.ts";

/** A member that counts reads of its properties. */
class CountedMember implements LbMember {
  static reads = 0;
  readonly suspected: boolean;
  readonly #member: LbMember;
  readonly #status: LbMember["status"];

  constructor(member: LbMember, status = member.status) {
    this.#member = member;
    this.#status = status;
    this.suspected = member.suspected;
  }

  get name(): string {
    CountedMember.reads += 1;
    return this.#member.name;
  }

  get ip(): string {
    CountedMember.reads += 1;
    return this.#member.ip;
  }

  get status(): LbMember["status"] {
    CountedMember.reads += 1;
    return this.#status;
  }

  get tags(): ReadonlyMap<string, string> {
    CountedMember.reads += 1;
    return this.#member.tags;
  }

  /** Returns a copy with the status toggled between alive and failed. */
  toggled(): CountedMember {
    return new CountedMember(this.#member, this.#status === "alive" ? "failed" : "alive");
  }
}

describe("Policy at scale", () => {
  const pools = ["a", "b", "c", "d", "e"].map((zone) => ({
    ...webPool,
    name: zone,
    select: parseSelector(zone === "e" ? "role=web" : `role=web,zone in (${zone}|x)`),
    probe: tcpCheck,
  }));
  const fivePools: BalancerConfig = { ...edgeConfig, pools };
  const zones = ["a", "b", "c", "d", "x"];

  /**
   * Returns the average property reads per member and decision, over 30 decisions that each change
   * one member.
   */
  function readsPerMember(count: number): number {
    const members = webMembers(count).map((base, index) => {
      const tags = { zone: zones[index % zones.length] ?? "a", weight: String(1 + (index % 256)) };
      return new CountedMember(member(base.name, { tags, suspected: index % 97 === 0 }));
    });
    const harness = new PolicyHarness(fivePools, members);
    const iterations = 30;
    CountedMember.reads = 0;
    for (let iteration = 0; iteration < iterations; iteration += 1) {
      const index = (iteration * 37) % count;
      members[index] = (members[index] as CountedMember).toggled();
      harness.setMembers([...members]);
    }
    const { reads } = CountedMember;
    expect(poolServers(harness.decide(), "e")).toHaveLength(count);
    return reads / iterations / count;
  }

  test("the per-member cost with 1,000 members is less than twice the per-member cost with 100", () => {
    const [small, large] = [readsPerMember(100), readsPerMember(1_000)];
    expect(small).toBeGreaterThan(5);
    // Sorting adds a logarithmic factor for ten times as many members.
    expect(large).toBeLessThan(2 * small);
  });

  test("keeps its state bounded under member churn", () => {
    const harness = new PolicyHarness(edgeConfig, webMembers(4));
    for (let iteration = 0; iteration < 300; iteration += 1) {
      const names = Array.from({ length: 50 }, (_, index) => `guest${iteration * 50 + index}`);
      const transients = names.map((name, index) =>
        member(name, { ip: `10.7.${iteration % 250}.${index + 1}` }),
      );
      harness.setMembers([...webMembers(4), ...transients]);
      harness.setMembers([
        ...webMembers(4),
        ...transients.map((transient): LbMember => ({ ...transient, status: "failed" })),
      ]);
      harness.setMembers(webMembers(4));
      harness.now += 1_000;
    }
    const { damped } = harness.decide();
    expect(damped.length).toBeLessThanOrEqual(4_096);
    expect(poolServers(harness.decide()).length).toBeLessThanOrEqual(2_000);
    harness.advance(3_600_000);
    expect(JSON.stringify(harness.policy.serialize()).length).toBeLessThan(2_000);
    expect(harness.decide().damped).toEqual([]);
  });
});

describe("flap damping at scale", () => {
  test("suppresses 10 of 30 members that flap every second and leaves the others ready", () => {
    const members = webMembers(30);
    const flapping = new Set(members.slice(0, 10).map(({ name }) => name));
    const harness = new PolicyHarness(edgeConfig, members);
    let changes = 0;
    let version = harness.decide().desired.version;
    for (let second = 0; second < 60; second += 1) {
      for (const status of ["failed", "alive"] as const) {
        const decision = harness.setMembers(
          members.map((current) => (flapping.has(current.name) ? { ...current, status } : current)),
        );
        const served = readyNodes(decision);
        expect(members.filter(({ name }) => !flapping.has(name) && !served.includes(name))).toEqual(
          [],
        );
        // For a driver that reloads, only changes to the ready servers matter.
        if (decision.desired.version !== version && second >= 5) {
          const back = served.filter((name) => flapping.has(name));
          if (back.length > 0) changes += 1;
        }
        version = decision.desired.version;
        harness.now += 500;
      }
    }
    expect(changes).toBe(0);
    const decision = harness.decide();
    expect(decision.damped.filter(({ until }) => until !== undefined)).toHaveLength(10);
    expect(decision.desired.holds).toMatchObject([{ kind: "damped" }]);
    const last = Math.max(...decision.damped.map(({ until }) => until ?? 0));
    expect(last - harness.now).toBeLessThanOrEqual(60_000);
    harness.advance(60_000);
    expect(readyNodes(harness.decide())).toHaveLength(30);
  });
});
