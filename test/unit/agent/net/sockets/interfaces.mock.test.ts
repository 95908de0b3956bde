import { expect, test, vi } from "vitest";
import { getInterfaceAddresses } from "../../../../../src/agent/net/sockets/interfaces.ts";

// An interface cannot be created without privileges.
vi.mock("../../../../../src/system/processes/processes.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  readProcFileSync: () => "Inter-|   Receive\n face |bytes\n    lo: 100\n idle0: 0\n",
}));

test.for([
  ["idle0", /'idle0' has no carrier.*-bind/],
  ["idle", /no such network interface: 'idle'/],
])("if only the kernel lists idle0, rejects %s with %s", ([name, error]) => {
  expect(() => getInterfaceAddresses(name)).toThrow(error);
});
