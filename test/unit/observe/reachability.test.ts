import { expect, test } from "vitest";
import { classifySocketError } from "../../../src/observe/reachability.ts";

test.for([
  { code: "ECONNREFUSED", reached: "refused" },
  { code: "EHOSTUNREACH", reached: "unreachable" },
  { code: "ENETUNREACH", reached: "unreachable" },
  { code: "EADDRNOTAVAIL", reached: "unreachable" },
  { code: "EPERM", reached: "unreachable" },
  { code: "ETIMEDOUT", reached: "silent" },
  { code: undefined, reached: "silent" },
])("classifies socket error $code as $reached", ({ code, reached }) => {
  expect(classifySocketError(Object.assign(new Error("connect"), { code }))).toBe(reached);
});
