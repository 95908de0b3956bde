import { expect, test } from "vitest";
import { reachedBy } from "../../src/observe/reach.js";

test.for([
  { code: "ECONNREFUSED", reached: "refused" },
  { code: "EHOSTUNREACH", reached: "unreachable" },
  { code: "ENETUNREACH", reached: "unreachable" },
  { code: "EADDRNOTAVAIL", reached: "unreachable" },
  { code: "EPERM", reached: "unreachable" },
  { code: "ETIMEDOUT", reached: "silent" },
  { code: undefined, reached: "silent" },
])("a socket that fails with $code finds its address $reached", ({ code, reached }) => {
  expect(reachedBy(Object.assign(new Error("connect"), { code }))).toBe(reached);
});
