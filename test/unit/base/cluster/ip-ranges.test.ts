import { expect, test } from "vitest";
import { isLoopbackAddress, isLoopbackHost } from "../../../../src/base/cluster/ip-ranges.ts";

test.for([
  ["127.0.0.1", true],
  ["127.0.1.1", true],
  ["::1", true],
  ["::ffff:127.0.0.1", true],
  ["localhost", true],
  ["127.example.com", false],
  ["10.0.0.1", false],
  ["::", false],
  ["", false],
] as const)("%j is a loopback host: %s", ([host, expected]) => {
  expect(isLoopbackHost(host)).toBe(expected);
  expect(isLoopbackAddress(host.includes(":") ? `[${host}]:80` : `${host}:80`)).toBe(expected);
});
