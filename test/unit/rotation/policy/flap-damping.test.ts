import { expect, test } from "vitest";
import { FlapDamping } from "../../../../src/rotation/policy/flap-damping.ts";

function flap(times: readonly number[]): FlapDamping {
  const damping = new FlapDamping({ halfLife: 1_000, suppress: 2, reuse: 0.5, ceiling: 4 });
  for (const time of times) damping.recordFlap(time, "web1");
  return damping;
}

test.for([
  { flaps: [0], now: 0, penalty: 1, until: undefined },
  { flaps: [0, 0], now: 1_000, penalty: 1, until: 2_000 },
  { flaps: [0, 0], now: 2_000, penalty: 0.5, until: undefined },
  { flaps: [0, 1_000], now: 1_000, penalty: 1.5, until: undefined },
  { flaps: [0, 0, 1_500], now: 1_500, penalty: 1.707, until: 3_272 },
  { flaps: [0, 0, 0, 0, 0, 0], now: 0, penalty: 4, until: 3_000 },
  { flaps: [0], now: 4_000, penalty: 0.0625, until: undefined },
])(
  "has a penalty of $penalty at $now ms after flaps at $flaps ms",
  ({ flaps, now, penalty, until }) => {
    expect(flap(flaps).penalizedMembers(now)).toEqual([
      { node: "web1", penalty: expect.closeTo(penalty), until },
    ]);
  },
);

test("forgets a penalty that has decayed", () => {
  const damping = flap([0]);
  expect(damping.penalizedMembers(5_000)).toEqual([]);
  expect(damping.serialize(5_000)).toEqual([]);
});

test("remembers the 4,096 members that flapped last", () => {
  const damping = flap([0]);
  for (let index = 0; index < 4_096; index += 1) damping.recordFlap(0, `other${index}`);
  expect([damping.clearPenalty("web1"), damping.clearPenalty("other0")]).toEqual([false, true]);
});

test.for([
  { flaps: [0], left: 0 },
  { flaps: [0, 0], left: 1_000 },
  { flaps: [-2_000, -2_000], left: 0 },
])("saves $left ms of suppression a second after flaps at $flaps ms", ({ flaps, left }) => {
  expect(flap(flaps).serialize(1_000)).toMatchObject([{ left }]);
});

test.for([
  { saved: { node: "a", penalty: 4, left: 3_000 }, restored: [{ penalty: 2, until: 7_000 }] },
  { saved: { node: "a", penalty: 0.5, left: 0 }, restored: [{ penalty: 0.25, until: undefined }] },
  { saved: { node: "a", penalty: 0, left: 3_000 }, restored: [{ penalty: 0, until: 7_000 }] },
  { saved: { node: "a", penalty: 5, left: 0 }, restored: [] },
  { saved: { node: "a", penalty: 4, left: 3_001 }, restored: [] },
  { saved: { node: 7, penalty: 4, left: 0 }, restored: [] },
])("restores $saved a second later as $restored", ({ restored, saved }) => {
  const damping = flap([]);
  damping.restore(5_000, 1_000, [saved]);
  expect(damping.penalizedMembers(5_000)).toMatchObject(restored);
});

test("restores nothing if damping is disabled", () => {
  const damping = new FlapDamping(undefined);
  damping.restore(0, 0, [{ node: "a", penalty: 1, left: 0 }]);
  expect(damping.serialize(0)).toEqual([]);
});
