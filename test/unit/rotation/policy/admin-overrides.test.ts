import { expect, test } from "vitest";
import { AdminOverrides } from "../../../../src/rotation/policy/admin-overrides.ts";

test.for([
  { remaining: 599_991.3, shown: "10m0s" },
  { remaining: 30_000, shown: "30s" },
  { remaining: 250.4, shown: "250ms" },
])(
  "formats an admin override's remaining time of $remaining ms as $shown",
  ({ remaining, shown }) => {
    const command = { kind: "override", node: "web1", admission: "out", until: remaining } as const;
    expect(new AdminOverrides().apply(0, command)).toBe(`web1: set to out for ${shown}`);
  },
);

test("allows 256 overrides, not counting expired and replaced ones", () => {
  const overrides = new AdminOverrides();
  const drain = (now: number, node: string) =>
    overrides.apply(now, { kind: "override", node, admission: "drain", until: now + 5_500 });
  for (let index = 0; index < 256; index += 1) drain(0, `web${index}`);
  expect(() => drain(1, "extra")).toThrow("too many overrides");
  expect(drain(1_000, "web0")).toBe("web0: set to drain for 6s");
  expect(drain(5_500, "extra")).toBe("extra: set to drain for 6s");
});

test("restores the remaining lifetime of overrides, and skips invalid ones", () => {
  const before = new AdminOverrides();
  before.apply(1_000, { kind: "override", node: "timed", admission: "out", until: 9_000 });
  before.apply(1_000, { kind: "override", node: "lasting", admission: "drain" });
  const invalid = [
    { node: "a b", admission: "out" },
    { node: "c", admission: "x" },
    { node: "d", admission: "out", left: -1 },
  ];
  const after = new AdminOverrides();
  after.restore(500, 3_000, [...(before.serialize(2_000) as unknown[]), ...invalid]);
  expect(after.expire(500)).toEqual([4_500, undefined]);
  expect(after.expire(4_500)).toEqual([undefined]);
});
