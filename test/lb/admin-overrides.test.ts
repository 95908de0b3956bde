import { expect, test } from "vitest";
import { AdminOverrides } from "../../src/lb/policy/admin-overrides.js";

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
