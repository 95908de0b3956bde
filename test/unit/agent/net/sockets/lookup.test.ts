import { expect, test } from "vitest";
import {
  DnsLookupSubprocess,
  isNodeBinary,
  lookupHost,
} from "../../../../../src/agent/net/sockets/lookup.ts";

test("resolves concurrent and repeated lookups in a child process", async () => {
  const lookupProcess = new DnsLookupSubprocess();
  const [first, second] = await Promise.all([
    lookupProcess.lookup("localhost"),
    lookupProcess.lookup("localhost"),
  ]);
  expect(first.addresses.map(({ address }) => address)).toContain("127.0.0.1");
  expect(second).toEqual(first);
  const third = await lookupProcess.lookup("localhost");
  expect(third).toEqual(first);
});

test.for([
  ["/usr/local/bin/node", true],
  ["/usr/bin/nodejs", true],
  ["/opt/node-22.15.0", true],
  ["/opt/shop/web", false],
  ["/usr/lib/node-red/electron", false],
  ["/opt/node-red", false],
] as const)("isNodeBinary(%s) returns %j", ([path, expected]) => {
  expect(isNodeBinary(path)).toBe(expected);
});

test("reports a failed DNS lookup with Go's error text", async () => {
  await expect(lookupHost("a..b")).rejects.toThrow(/^lookup a\.\.b: /);
});
