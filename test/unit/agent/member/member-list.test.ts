import { expect, test } from "vitest";
import { createMemberLister } from "../../../../src/agent/member/member-list.ts";
import type { Member } from "../../../../src/base/cluster/member.ts";
import { createMember } from "../../../support/members.ts";

/** A fake of Serf's member table that counts how often it is sorted. */
class FakeMemberTable {
  readonly byName = new Map<string, Member>();
  sorts = 0;

  constructor(...names: string[]) {
    for (const name of names) this.byName.set(name, createMember(name));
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
  table.byName.set("b", createMember("b", { status: "failed" }));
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
  table.byName.set("0", createMember("0"));
  expect(list().map(({ name }) => name)).toEqual(["0", "a"]);
  table.byName.delete("a");
  expect(list().map(({ name }) => name)).toEqual(["0"]);
  table.byName.set("z", createMember("z"));
  const filter = { name: "z", status: "", tags: new Map() };
  expect(list(filter).map(({ name }) => name)).toEqual(["z"]);
});

test("matches an empty tag pattern only against an empty or missing tag", () => {
  const table = new FakeMemberTable("missing");
  for (const [name, role] of Object.entries({ empty: "", web: "web" }))
    table.byName.set(name, createMember(name, { tags: { role } }));
  const filter = { name: "", status: "", tags: new Map([["role", ""]]) };
  expect(createMemberLister(table)(filter).map(({ name }) => name)).toEqual(["empty", "missing"]);
});
