import { expect, test } from "vitest";
import { isCrashConfirmed } from "../../src/swim/suspicion.js";

test.for([
  {
    what: "two other members accuse the suspect and two rounds failed",
    rounds: 2,
    accusers: 2,
    dead: true,
  },
  { what: "only one round failed", rounds: 1, accusers: 2, dead: false },
  { what: "only one other member accuses the suspect", rounds: 9, accusers: 1, dead: false },
  {
    what: "no other member accuses the suspect, even after 99 rounds",
    rounds: 99,
    accusers: 0,
    dead: false,
  },
])("isCrashConfirmed returns $dead in a ten-node cluster if $what", (row) => {
  const { accusers, dead, rounds } = row;
  expect(isCrashConfirmed({ accusers, rounds }, { expected: 2, available: 8 })).toBe(dead);
});

test.for([
  { members: 4, accusers: 2, rounds: 2 },
  { members: 3, accusers: 1, rounds: 4 },
  { members: 2, accusers: 0, rounds: 6 },
])(
  "confirming a crash takes $accusers other accusers and $rounds rounds of refused connections in a cluster of $members nodes",
  (row) => {
    const { accusers, members, rounds } = row;
    const quorum = { expected: 2, available: members - 2 };
    expect(isCrashConfirmed({ accusers, rounds }, quorum)).toBe(true);
    expect(isCrashConfirmed({ accusers, rounds: rounds - 1 }, quorum)).toBe(false);
    if (accusers > 0)
      expect(isCrashConfirmed({ accusers: accusers - 1, rounds }, quorum)).toBe(false);
  },
);
