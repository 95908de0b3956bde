import { describe, expect, test } from "vitest";
import {
  assert,
  getErrorMessage,
  InvariantError,
  OperatorError,
} from "../../../src/base/errors.ts";

describe("errors", () => {
  test("assert throws InvariantError only when the condition is false", () => {
    expect(() => assert(true, "all is well")).not.toThrow();
    expect(() => assert(false, "a ring has an end")).toThrow(InvariantError);
    expect(() => assert(false, "a ring has an end")).toThrow("a ring has an end");
  });

  test.for([
    { thrown: new OperatorError("no such file"), reason: "no such file" },
    { thrown: "text", reason: "text" },
    { thrown: undefined, reason: "undefined" },
    { thrown: 7, reason: "7" },
  ])("getErrorMessage($thrown) returns $reason", ({ thrown, reason }) => {
    expect(getErrorMessage(thrown)).toBe(reason);
  });

  test("includes the error class name when an error is stringified", () => {
    expect(String(new OperatorError("x"))).toBe("OperatorError: x");
    expect(String(new InvariantError("x"))).toBe("InvariantError: x");
  });
});
