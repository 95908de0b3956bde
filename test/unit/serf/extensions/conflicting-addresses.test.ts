import { expect, test } from "vitest";
import {
  ConflictingAddresses,
  shouldProbeAddress,
} from "../../../../src/serf/extensions/conflicting-addresses.ts";
import type { LocalNameConflict } from "../../../../src/swim/host.ts";
import { peerAddress } from "../../../support/cluster/serf-harness.ts";
import { noBytes, stockVersions } from "../../../support/cluster/swim-host.ts";

const conflict = (changes: Partial<LocalNameConflict> = {}): LocalNameConflict => ({
  address: peerAddress(2),
  incarnation: 3,
  meta: noBytes,
  versions: stockVersions,
  state: "alive",
  source: "gossip",
  ...changes,
});

test.for([
  { source: "join", now: 10_999, isNewcomer: true },
  { source: "join", now: 11_000, isNewcomer: false },
  { source: "gossip", now: 1_000, isNewcomer: false },
] as const)(
  "is a newcomer: $isNewcomer, for a conflict found by $source at $now ms",
  ({ isNewcomer, now, source }) => {
    expect(
      new ConflictingAddresses().record(now, conflict({ source }), undefined, 1_000).isNewcomer,
    ).toBe(isNewcomer);
  },
);

test("keeps the latest record of an address, and the highest incarnation that it has not released", () => {
  const addresses = new ConflictingAddresses();
  expect(addresses.maxIncarnation).toBe(0);
  for (const changes of [{ incarnation: 5 }, { source: "join" }, { incarnation: 9 }] as const)
    addresses.record(0, conflict(changes), 9);
  expect(addresses.get(peerAddress(2))).toMatchObject({
    latest: { incarnation: 9 },
    isNewcomer: true,
  });
  expect(addresses.maxIncarnation).toBe(5);
});

test("remembers 16 addresses", () => {
  const addresses = new ConflictingAddresses();
  for (let host = 1; host <= 17; host += 1)
    addresses.record(0, conflict({ address: peerAddress(host) }), undefined);
  expect([1, 2].map((host) => addresses.get(peerAddress(host)) !== undefined)).toEqual([
    false,
    true,
  ]);
});

test.for([
  { title: "during the cooldown", now: 1_999, changes: { source: "join" }, expected: false },
  { title: "for a push/pull", now: 2_000, changes: { source: "exchange" }, expected: true },
  { title: "for a current incarnation", now: 2_000, changes: { incarnation: 4 }, expected: true },
  { title: "for stale gossip", now: 60_999, changes: {}, expected: false },
  {
    title: "for stale gossip a minute after the last probe",
    now: 61_000,
    changes: {},
    expected: true,
  },
] as const)("shouldProbeAddress returns $expected $title", ({ changes, expected, now }) => {
  const entry = {
    latest: conflict(changes),
    isNewcomer: false,
    cooldownUntil: 2_000,
    unresponsiveAt: 1_000,
  };
  expect(shouldProbeAddress(now, entry, 4)).toBe(expected);
  expect(shouldProbeAddress(now, { ...entry, unresponsiveAt: undefined }, 4)).toBe(now >= 2_000);
});
