import { describe, expect, test } from "vitest";
import { SeededRandom } from "../../../../src/base/random.ts";
import type { MemberRecord } from "../../../../src/swim/members/member.ts";
import { MemberTable } from "../../../../src/swim/members/member-table.ts";
import type { NodeState } from "../../../../src/wire/swim-messages.ts";
import { address, noBytes, stockVersions } from "../../../support/cluster/swim-host.ts";

function createRecord(name: string, state: NodeState = "alive", changedAt = 0): MemberRecord {
  return {
    name,
    address: address("10.0.0.1:1"),
    meta: noBytes,
    versions: stockVersions,
    incarnation: 1,
    state,
    changedAt,
    suspicion: undefined,
  };
}

function createTable(count: number, seed = 1): { members: MemberTable; local: MemberRecord } {
  const members = new MemberTable(new SeededRandom(seed), 1_000);
  const local = createRecord("me");
  members.add(local);
  for (let index = 1; index < count; index += 1) members.add(createRecord(`m${index}`));
  return { members, local };
}

describe("MemberTable.nextToProbe", () => {
  test("probes each active remote member exactly once per round", () => {
    const { members, local } = createTable(30);
    members.setState(members.get("m3") as MemberRecord, "dead", 0);
    members.setState(members.get("m4") as MemberRecord, "left", 0);
    members.setState(members.get("m5") as MemberRecord, "suspect", 0);
    for (let round = 0; round < 3; round += 1) {
      const names = Array.from({ length: 27 }, () => members.nextToProbe(local)?.name);
      expect(new Set(names).size).toBe(27);
      expect(names).not.toContain("me");
      expect(names).not.toContain("m3");
      expect(names).toContain("m5");
    }
  });

  test("reshuffles the probe order for each round", () => {
    const { members, local } = createTable(30);
    const round = (): string[] =>
      Array.from({ length: 29 }, () => members.nextToProbe(local)?.name ?? "");
    expect(round()).not.toEqual(round());
  });

  test("returns undefined if there is no active peer", () => {
    const { members, local } = createTable(1);
    expect(members.nextToProbe(local)).toBeUndefined();
    members.add(createRecord("gone", "dead"));
    expect(members.nextToProbe(local)).toBeUndefined();
  });

  test("reaps expired dead and left members, but never the local node", () => {
    const { members, local } = createTable(4);
    members.setState(members.get("m1") as MemberRecord, "dead", 0);
    members.setState(members.get("m2") as MemberRecord, "left", 0);
    members.setState(local, "left", 0);
    members.reap(300_000, local, 30_000);
    expect([...members.all()].map(({ name }) => name).sort()).toEqual(["m1", "m2", "m3", "me"]);
    members.reap(300_001, local, 30_000);
    expect([...members.all()].map(({ name }) => name).sort()).toEqual(["m3", "me"]);
    expect(members.get("m1")).toBeUndefined();
  });
});

describe("MemberTable.sample", () => {
  test("finds all matching members even if they are rare", () => {
    const { members } = createTable(200);
    const picked = members.sample(3, ({ name }) => name === "m7" || name === "m150");
    expect(picked.map(({ name }) => name).sort()).toEqual(["m150", "m7"]);
  });

  test("samples uniformly without replacement", () => {
    const { members } = createTable(10);
    const counts = new Map<string, number>();
    for (let trial = 0; trial < 3_000; trial += 1) {
      const picked = members.sample(3, ({ name }) => name !== "me");
      expect(new Set(picked).size).toBe(3);
      for (const { name } of picked) counts.set(name, (counts.get(name) ?? 0) + 1);
    }
    expect(counts.size).toBe(9);
    for (const count of counts.values()) expect(Math.abs(count - 1_000)).toBeLessThan(120);
  });
});

test("probes a new member at a random position in the current round", () => {
  const positions = new Set<number>();
  for (let seed = 0; seed < 40; seed += 1) {
    const { members, local } = createTable(5, seed);
    for (let step = 0; step < 2; step += 1) members.nextToProbe(local);
    members.add(createRecord("new"));
    const names = Array.from({ length: 3 }, () => members.nextToProbe(local)?.name);
    positions.add(names.indexOf("new"));
  }
  expect([...positions].sort()).toEqual([0, 1, 2]);
});

test("tracks the active count and updates changedAt only when the state changes", () => {
  const { members } = createTable(4);
  const member = members.get("m1") as MemberRecord;
  members.setState(member, "alive", 5);
  expect(member.changedAt).toBe(0);
  members.setState(member, "suspect", 6);
  expect({ here: members.activeCount, at: member.changedAt }).toEqual({ here: 4, at: 6 });
  members.setState(member, "dead", 7);
  members.setState(members.get("m2") as MemberRecord, "left", 7);
  expect({ here: members.activeCount, known: members.totalCount }).toEqual({ here: 2, known: 4 });
  members.setState(member, "alive", 8);
  expect(members.activeCount).toBe(3);
});

test.for([1, 2, 10])(
  "probes each long-lived member at least once in 2.5 N probes while %i members join per probe",
  (joinsPerProbe) => {
    const { members, local } = createTable(6);
    const lifetime = 4;
    const lastProbedAt = new Map(["m1", "m2", "m3", "m4", "m5"].map((name) => [name, 0]));
    let longestGap = 0;
    for (let step = 1; step <= 1_000; step += 1) {
      for (let job = 0; job < joinsPerProbe; job += 1) {
        members.add(createRecord(`job${step}-${job}`));
        const finished = members.get(`job${step - lifetime}-${job}`);
        if (finished !== undefined) members.setState(members.getMutable(finished), "left", step);
      }
      // Reaping in the middle of a round must not make the round skip a member.
      members.reap(step, local, 1);
      const name = members.nextToProbe(local)?.name ?? "";
      if (lastProbedAt.has(name)) lastProbedAt.set(name, step);
      longestGap = Math.max(longestGap, step - Math.min(...lastProbedAt.values()));
    }
    expect(longestGap).toBeLessThanOrEqual(2.5 * members.activeCount);
    expect(members.totalCount).toBe(members.activeCount + 11 * joinsPerProbe);
  },
);

test("reports the common protocol versions until one member differs", () => {
  const { local, members } = createTable(3);
  expect(members.commonVersions).toBe(stockVersions);
  members.setVersions(local, Uint8Array.of(1, 4, 2, 2, 5, 5));
  expect(members.commonVersions).toBeUndefined();
});

test("returns the names of the members that it reaps, each at its own time", () => {
  const { local, members } = createTable(1);
  for (const time of [1, 2, 3]) {
    const record = createRecord(`m${time}`);
    members.add(record);
    members.setState(record, "dead", time);
  }
  const reaped = [101, 102, 103, 104].map((now) => members.reap(now, local, 10));
  expect(reaped).toEqual([[], ["m1"], ["m2"], ["m3"]]);
});

test("samples every member exactly once if all are wanted", () => {
  const { members } = createTable(30);
  const names = members.sample(99, () => true).map(({ name }) => name);
  expect(names.sort()).toEqual([...members.all()].map(({ name }) => name).sort());
});
