import fc from "fast-check";
import { expect, test } from "vitest";
import { isInNetwork, parseIpv4Network } from "../../src/lb/model/ipv4-network.js";
import {
  formatVipClaim,
  getNextElectionTerm,
  parseVipClaim,
} from "../../src/lb/model/vip-claim.js";

test("parses a formatted virtual IP claim back into the same claim", () => {
  const claim = { address: "192.0.2.10", state: "yields", term: 7 } as const;
  expect(formatVipClaim(claim)).toBe("192.0.2.10 yields 7");
  expect(parseVipClaim(formatVipClaim(claim))).toEqual(claim);
});

test.for([
  undefined,
  "",
  "192.0.2.10",
  "192.0.2.10 owns 1",
  "192.0.2.10 holds",
  "192.0.2.10 holds -1",
  "192.0.2.10 holds 1e3",
  "192.0.2.10 holds 9999999999999",
  "192.0.2.10 holds 1 more",
])("rejects %j as a virtual IP claim", (text) => {
  expect(parseVipClaim(text)).toBeUndefined();
});

test("computes a valid next virtual IP election term even if a peer's claim tag is malformed", () => {
  fc.assert(
    fc.property(fc.string(), (text) => {
      const term = parseVipClaim(text)?.term ?? 0;
      expect(
        parseVipClaim(
          formatVipClaim({ address: "a", state: "holds", term: getNextElectionTerm([term]) }),
        ),
      ).toBeDefined();
    }),
  );
  expect(getNextElectionTerm([])).toBe(1);
  expect(getNextElectionTerm([3, 9, 4])).toBe(10);
  expect(getNextElectionTerm([2 ** 40])).toBe(2 ** 40);
});

test("parses a CIDR network and tests whether it contains an address", () => {
  const network = parseIpv4Network("172.31.72.100/24");
  expect(network).toEqual({ base: 0xac_1f_48_00, prefix: 24 });
  if (network === undefined) return;
  expect(isInNetwork("172.31.72.1", network)).toBe(true);
  expect(isInNetwork("172.31.73.1", network)).toBe(false);
  for (const text of [
    "172.31.72.100",
    "172.31.72/24",
    "172.31.72.256/24",
    "1.2.3.4/33",
    "::1/64",
  ]) {
    expect(parseIpv4Network(text)).toBeUndefined();
  }
});
