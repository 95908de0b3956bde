import { expect, test, vi } from "vitest";
import { systemRouteFinder } from "../../../../../src/agent/net/advertise/source-address.ts";
import {
  chooseAdvertiseIp,
  getInterfaceBindIp,
} from "../../../../../src/agent/net/sockets/interfaces.ts";
import { formatIp } from "../../../../../src/base/cluster/address.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";

// A temporary address cannot be created without privileges. As on Linux, it is listed first, and is
// the source of every route.
vi.mock("../../../../../src/system/processes/processes.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  readProcFileSync: () =>
    "fd00000000000000000000000000abcd 02 40 00 01     eth0\n" +
    "fd000000000000000000000000000001 02 40 00 80     eth0\n",
}));
vi.mock("../../../../../src/system/network/network-interfaces.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  readInterfaces: () => ({ eth0: [{ address: "fd00::abcd" }, { address: "fd00::1" }] }),
}));
vi.mock("node:dgram", () => ({
  createSocket: () => ({
    address: () => ({ address: "fd00::abcd" }),
    close: () => {},
    connect: (_port: number, _host: string, done: () => void) => done(),
    once: () => {},
  }),
}));

test("an agent without seeds advertises the stable address", () => {
  expect(formatIp(chooseAdvertiseIp())).toBe("fd00::1");
});

test("-iface binds to the stable address", () => {
  expect(formatIp(getInterfaceBindIp("eth0"))).toBe("fd00::1");
});

test.for([
  { to: "fd00::9", source: "fd00::1" },
  { to: "fd00::abcd", source: "fd00::abcd" },
])("the route to $to has the source $source", async ({ source, to }) => {
  const ip = await systemRouteFinder.getSourceAddress({ ip: parseTestIp(to), port: 7946 });
  expect(formatIp(ip)).toBe(source);
});
