import { expect, test } from "vitest";
import { toStableIp } from "../../../../../src/agent/net/sockets/stable-address.ts";
import { formatIp } from "../../../../../src/base/cluster/address.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";

const temporary = "fd00000000000001000000000000abcd 02 40 00 01     eth0";

const stable = (flags: string, interfaceName = "eth0", network = "0001"): string =>
  `fd0000000000${network}0000000000000001 02 40 00 ${flags} ${interfaceName.padStart(8)}`;

test.for([
  { beside: "a static address", other: stable("80"), expected: "fd00:0:0:1::1" },
  { beside: "an autoconfigured address", other: stable("00"), expected: "fd00:0:0:1::1" },
  { beside: "another temporary address", other: stable("01"), expected: "fd00:0:0:1::abcd" },
  { beside: "a duplicate address", other: stable("88"), expected: "fd00:0:0:1::abcd" },
  { beside: "a deprecated address", other: stable("20"), expected: "fd00:0:0:1::abcd" },
  { beside: "a tentative address", other: stable("c0"), expected: "fd00:0:0:1::abcd" },
  { beside: "another interface", other: stable("80", "eth1"), expected: "fd00:0:0:1::abcd" },
  { beside: "another network", other: stable("80", "eth0", "0002"), expected: "fd00:0:0:1::abcd" },
])("for a temporary address beside $beside, returns $expected", ({ expected, other }) => {
  const ip = toStableIp(parseTestIp("fd00:0:0:1::abcd"), () => `${temporary}\n${other}\n`);
  expect(formatIp(ip)).toBe(expected);
});

test.for([
  { ip: "fd00:0:0:1::abcd", table: `${stable("80")}\n${temporary.replace(" 01 ", " 80 ")}\n` },
  { ip: "fd00:0:0:1::abcd", table: undefined },
  { ip: "10.0.0.1", table: `${temporary}\n` },
])("keeps $ip, which is not temporary according to $table", ({ ip, table }) => {
  expect(formatIp(toStableIp(parseTestIp(ip), () => table))).toBe(ip);
});
