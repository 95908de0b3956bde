import { expect, test } from "vitest";
import { parsePortOrService } from "../../../../src/system/network/port-number.ts";

test.for([
  ["", 0],
  ["7946", 7946],
  ["+80", 80],
  ["+", 0],
  ["HTTPS", 443],
  ["-1", undefined],
  ["no-such-service", undefined],
] as const)("parses the port %j as %j, like Go", ([text, port]) => {
  expect(parsePortOrService(text)).toBe(port);
});
