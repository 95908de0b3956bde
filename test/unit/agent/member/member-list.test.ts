import { expect, test } from "vitest";
import { createMemberLister } from "../../../../src/agent/member/member-list.js";
import type { Member, MemberStatus } from "../../../../src/base/cluster/member.js";

const versions = { min: 1, max: 5, current: 2 };

function member(name: string, status: MemberStatus = "alive"): Member {
  const address = { ip: Uint8Array.of(10, 0, 0, 1), port: 7_946 };
  return { name, address, tags: new Map(), status, protocol: versions, delegate: versions };
}

/** A fake of Serf's member table that counts how often it is sorted. */
class FakeMemberTable {
  readonly byName = new Map<string, Member>();
  sorts = 0;

  constructor(...names: string[]) {
    for (const name of names) this.byName.set(name, member(name));
  }

  get memberCount(): number {
    return this.byName.size;
  }

  member(name: string): Member | undefined {
    return this.byName.get(name);
  }

  members(): Member[] {
    this.sorts += 1;
    return [...this.byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }
}

test("reuses the sort order and unchanged member objects when the set of member names has not changed", () => {
  const table = new FakeMemberTable("c", "a", "b");
  const list = createMemberLister(table);
  const before = list();
  table.byName.set("b", member("b", "failed"));
  const after = list();
  expect(after.map(({ name, status }) => `${name} ${status}`)).toEqual([
    "a alive",
    "b failed",
    "c alive",
  ]);
  expect([after[0] === before[0], after[1] === before[1]]).toEqual([true, false]);
  expect(table.sorts).toBe(1);
});

test("detects added and removed members even if the count is unchanged", () => {
  const table = new FakeMemberTable("a", "b");
  const list = createMemberLister(table);
  list();
  table.byName.delete("b");
  table.byName.set("0", member("0"));
  expect(list().map(({ name }) => name)).toEqual(["0", "a"]);
  table.byName.delete("a");
  expect(list().map(({ name }) => name)).toEqual(["0"]);
  table.byName.set("z", member("z"));
  const filter = { name: "z", status: "", tags: new Map() };
  expect(list(filter).map(({ name }) => name)).toEqual(["z"]);
});
