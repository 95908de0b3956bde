import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import {
  formatVipClaim,
  getNextElectionTerm,
  parseVipClaim,
} from "../../../../src/rotation/model/vip-claim.ts";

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

test("computes a valid next virtual IP election term whatever a peer's claim tag contains", async () => {
  const maxTerm = 2 ** 40;
  const term = fc.oneof(fc.nat(), fc.integer({ min: maxTerm - 1, max: maxTerm + 1 }), fc.string());
  const state = fc.constantFrom("holds", "yields", "ready", "held", "unfit", "owns");
  const tag = fc.tuple(state, term).map((fields) => `192.0.2.10 ${fields.join(" ")}`);
  const parsedTerms = new Set<number>();
  await fc.assert(
    fc.property(fc.oneof(fc.string(), tag), (text) => {
      const known = parseVipClaim(text)?.term ?? 0;
      parsedTerms.add(known);
      const claim = { address: "a", state: "holds", term: getNextElectionTerm([known]) } as const;
      expect(parseVipClaim(formatVipClaim(claim))).toEqual(claim);
      expect(claim.term > known || known === maxTerm).toBe(true);
    }),
    { numRuns: 500 },
  );
  expect(parsedTerms).toContain(maxTerm);
  expect(getNextElectionTerm([])).toBe(1);
  expect(getNextElectionTerm([3, 9, 4])).toBe(10);
  expect(getNextElectionTerm([2 ** 40])).toBe(2 ** 40);
});

test.for([
  "172.31.72.100",
  "172.31.72/24",
  "172.31.72.256/24",
  "1.2.3.4/33",
  "1.2.3.4/0",
  "::1/64",
])("rejects %s as a virtual IP", (address) => {
  const balancers = [{ kind: "haproxy", config: "a.cfg", pools: [{ members: "role=web" }] }];
  expect(() => decodeLbConfig({ balancers, virtual_ip: { address, port: 80 } }, "lb.json")).toThrow(
    "is not an IPv4 address in CIDR notation",
  );
});
