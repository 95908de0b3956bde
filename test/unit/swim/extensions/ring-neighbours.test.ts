import * as fc from "fast-check";
import { expect, test } from "vitest";
import { SeededRandom, shuffle } from "../../../../src/base/random.ts";
import { RingNeighbours } from "../../../../src/swim/extensions/ring-neighbours.ts";
import type { MemberRecord } from "../../../../src/swim/members/member.ts";
import { MemberTable } from "../../../../src/swim/members/member-table.ts";
import { noBytes, stockVersions } from "../../../support/cluster/swim-host.ts";

function createRecord(number: number): MemberRecord {
  return {
    name: `m${number}`,
    address: { ip: Uint8Array.of(10, 0, number >> 8, number & 0xff), port: 7946 },
    meta: noBytes,
    versions: stockVersions,
    incarnation: 1,
    state: "alive",
    changedAt: 0,
    suspicion: undefined,
  };
}

/**
 * One node's member table and neighbours in a cluster of `count`. Each node adds the members in a
 * different order.
 */
class NodeView {
  readonly members: MemberTable;
  readonly neighbours: RingNeighbours;

  constructor(local: number, count: number) {
    const random = new SeededRandom(local);
    this.members = new MemberTable(random, 10_000);
    const localRecord = createRecord(local);
    this.members.add(localRecord);
    this.neighbours = new RingNeighbours(this.members, localRecord);
    const peers = Array.from({ length: count }, (_, index) => index).filter((n) => n !== local);
    shuffle(random, peers);
    for (const peer of peers) this.join(peer);
  }

  join(number: number): void {
    const added = createRecord(number);
    this.members.add(added);
    this.neighbours.add(added);
  }

  fail(number: number): void {
    const existing = this.members.get(`m${number}`);
    if (existing === undefined) return;
    const mutable = this.members.getMutable(existing);
    this.members.setState(mutable, "dead", 1);
    this.neighbours.remove(mutable);
  }

  names(rank: number): string[] {
    return this.neighbours.at(rank).map(({ name }) => name);
  }
}

test("makes the neighbour relation symmetric", () => {
  const views = Array.from({ length: 40 }, (_, local) => new NodeView(local, 40));
  for (const rank of [0, 1]) {
    for (const [local, view] of views.entries()) {
      expect(view.names(rank)).toHaveLength(2);
      for (const name of view.names(rank)) {
        expect(views[Number(name.slice(1))]?.names(rank)).toContain(`m${local}`);
      }
    }
  }
});

test("nearest-neighbour links connect all members of the ring", () => {
  const views = Array.from({ length: 40 }, (_, local) => new NodeView(local, 40));
  const reached = new Set(["m0"]);
  for (const name of reached) {
    for (const next of views[Number(name.slice(1))]?.names(0) ?? []) reached.add(next);
  }
  expect(reached.size).toBe(40);
});

test.for([
  { count: 1, nearest: 0, next: 0 },
  { count: 2, nearest: 1, next: 0 },
  { count: 3, nearest: 2, next: 0 },
  { count: 4, nearest: 2, next: 1 },
  { count: 5, nearest: 2, next: 2 },
])(
  "has $nearest nearest and $next second-nearest neighbours in a cluster of $count nodes",
  ({ count, nearest, next }) => {
    const view = new NodeView(0, count);
    expect(view.names(0)).toHaveLength(nearest);
    expect(view.names(1)).toHaveLength(next);
    expect(view.names(0)).not.toContain("m0");
  },
);

test("matches a full recomputation after any sequence of joins and failures", async () => {
  const change = fc.record({ number: fc.integer({ min: 1, max: 30 }), come: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 60 }), (changes) => {
      const view = new NodeView(0, 3);
      for (const { come, number } of changes) {
        view.names(0);
        const existing = view.members.get(`m${number}`);
        if (!come) view.fail(number);
        else if (existing === undefined) view.join(number);
        else if (existing.state === "dead") {
          const mutable = view.members.getMutable(existing);
          view.members.setState(mutable, "alive", 1);
          view.neighbours.add(mutable);
        }
      }
      const recomputed = new RingNeighbours(view.members, createRecord(0));
      for (const rank of [0, 1]) {
        expect(view.names(rank)).toEqual(recomputed.at(rank).map(({ name }) => name));
      }
    }),
  );
});

test("updates the neighbours when one changes its address", () => {
  const view = new NodeView(0, 40);
  const [name = ""] = view.names(0);
  const existing = view.members.get(name);
  if (existing === undefined) throw new Error("a neighbour is known");
  const mutable = view.members.getMutable(existing);
  let moved = 1_000;
  while (view.names(0).includes(name)) {
    mutable.address = createRecord(moved).address;
    view.neighbours.add(mutable);
    moved += 1;
  }
  expect(view.names(0)).toHaveLength(2);
});
