import { expect, test } from "vitest";
import { isRpcExposedWithoutAuth } from "../../../../src/agent/config/rpc-exposure.ts";

test.for([
  ["127.0.0.1:7373", false],
  ["127.8.8.8:7373", false],
  ["[::1]:7373", false],
  ["localhost:7373", false],
  ["", false],
  ["0.0.0.0:7373", true],
  [":7373", true],
  ["[::]:7373", true],
  ["10.0.0.5:7373", true],
  ["lb1.example:7373", true],
] as const)(
  "isRpcExposedWithoutAuth for the address '%s' without an auth token returns %s",
  ([rpcAddr, isOpen]) => {
    expect(isRpcExposedWithoutAuth({ rpcAddr, rpcAuth: "" })).toBe(isOpen);
    expect(isRpcExposedWithoutAuth({ rpcAddr, rpcAuth: "token" })).toBe(false);
  },
);
