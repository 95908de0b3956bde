import { expect, test } from "vitest";
import { isNodeBinary, LookupProcess, lookupHost } from "../../../src/agent/net/lookup.js";

test("resolves concurrent and repeated lookups in a child process", async () => {
  const lookupProcess = new LookupProcess();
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
] as const)("the Node.js binary check for %s returns %j", ([path, expected]) => {
  expect(isNodeBinary(path)).toBe(expected);
});

test("reports a failed lookup in Go's wording", async () => {
  await expect(lookupHost("a..b")).rejects.toThrow(/^lookup a\.\.b: /);
});
