import { expect, test } from "vitest";
import { SeededRandom } from "../../../../src/base/random.ts";
import { createMemberRecord } from "../../../../src/swim/members/member.ts";
import { createMemberStore } from "../../../../src/swim/members/member-store.ts";
import { ProbeOrder } from "../../../../src/swim/members/probe-order.ts";
import { createSwimPeer } from "../../../support/members.ts";

/** Returns a function that picks the next target from `ring`, whose members are named by position. */
function createOrder(size: number) {
  const { ring } = createMemberStore();
  const add = (count: number): void => {
    for (let index = 0; index < count; index += 1)
      ring.push(createMemberRecord(0, createSwimPeer(String(ring.length))));
  };
  add(size);
  const order = new ProbeOrder(ring, new SeededRandom(1));
  const pick = (count: number): number[] =>
    Array.from({ length: count }, () => Number(order.next(ring.length, () => true).name));
  return { add, pick };
}

test.for([
  { size: 8, newcomers: 2 },
  { size: 21, newcomers: 6 },
])(
  "probes all $size members and $newcomers newcomers in a round during which many join",
  ({ newcomers, size }) => {
    const { add, pick } = createOrder(size);
    add(500);
    const round = pick(size + newcomers);
    expect(new Set(round).size).toBe(size + newcomers);
    expect(round.filter((index) => index < size)).toHaveLength(size);
  },
);

test("grants each later round a quarter of its size for newcomers", () => {
  const { add, pick } = createOrder(9);
  pick(9);
  const [first] = pick(1);
  add(500);
  expect(new Set([first, ...pick(11)].filter((index) => Number(index) < 9)).size).toBe(9);
});
