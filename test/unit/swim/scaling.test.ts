import { describe, expect, test } from "vitest";
import { allGossipExtensions, timingProfiles } from "../../../src/swim/config.ts";
import {
  computeMinSuspicionTimeout,
  computeQueryTimeout,
  computeRetransmitLimit,
  getRetransmitClusterSize,
  scalePushPullInterval,
} from "../../../src/swim/scaling.ts";
import { computeSuspicionTimeout } from "../../../src/swim/suspicion.ts";
import formulas from "../../fixtures/vectors/formulas.json" with { type: "json" };

describe("scaling formulas recorded from memberlist and Serf", () => {
  test.for(formulas.suspicionTimeout)(
    "computes the minimum suspicion timeout for $n members ($mult × $interval_ms ms)",
    (row) => {
      expect(computeMinSuspicionTimeout(row.mult, row.n, row.interval_ms)).toBe(row.timeout_ms);
    },
  );

  test.for(formulas.retransmitLimit)(
    "computes the retransmit limit for $n members with multiplier $mult",
    (row) => {
      expect(computeRetransmitLimit(row.mult, row.n)).toBe(row.limit);
    },
  );

  test.for(formulas.pushPullScale)("scales the push/pull interval for $n members", (row) => {
    expect(scalePushPullInterval(row.interval_ms, row.n)).toBe(row.scaled_ms);
  });

  test.for(formulas.queryTimeout)("computes the query timeout for $n members", (row) => {
    expect(computeQueryTimeout(row.gossip_ms, row.mult, row.n)).toBe(row.timeout_ms);
  });

  test.for(formulas.remainingSuspicion)(
    "computes the remaining suspicion time with $confirmations of $k confirmations after $elapsed_ms ms",
    (row) => {
      const bounds = { min: row.min_ms, max: row.max_ms, expected: row.k };
      const remaining = computeSuspicionTimeout(row.confirmations, bounds) - row.elapsed_ms;
      expect(remaining).toBe(row.remaining_ms);
    },
  );
});

test("transmits a broadcast 4 times with 9 members and 8 times with 10", () => {
  expect([computeRetransmitLimit(4, 9), computeRetransmitLimit(4, 10)]).toEqual([4, 8]);
});

test.for([100, 1_000, 10_000, 100_000, 1_000_000])(
  "increases the retransmit limit and suspicion timeout at exactly %i members, like memberlist",
  (members) => {
    const digits = String(members).length - 1;
    expect(computeRetransmitLimit(1, members - 1)).toBe(digits);
    expect(computeRetransmitLimit(1, members)).toBe(digits + 1);
    expect(computeMinSuspicionTimeout(1, members, 1_000)).toBe(digits * 1_000);
  },
);

test.for([
  { active: 4, total: 4, neighbours: true, size: 4 },
  { active: 5, total: 5, neighbours: true, size: 10 },
  { active: 5, total: 5, neighbours: false, size: 5 },
  { active: 2, total: 500, neighbours: true, size: 10 },
  { active: 40, total: 60, neighbours: true, size: 60 },
  { active: 40, total: 4_000, neighbours: true, size: 80 },
])(
  "bases the retransmit limit on $size members if $active of $total are active (ring neighbours: $neighbours)",
  ({ active, total, neighbours, size }) => {
    const gossipExtensions = { ...allGossipExtensions, neighbours };
    const config = { gossipExtensions, timing: timingProfiles.lan };
    expect(getRetransmitClusterSize({ activeCount: active, totalCount: total }, config)).toBe(size);
  },
);
