import { expect, test } from "vitest";
import { choosePrimaryIp } from "../../../../../src/agent/net/advertise/primary-address.ts";
import type { HostSubnet } from "../../../../../src/agent/net/sockets/interfaces.ts";
import { formatIp } from "../../../../../src/base/cluster/address.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";

/** Parses a list such as `lo 127.0.0.1/8, eth0 10.0.0.1/24`. */
function parseSubnets(text: string): HostSubnet[] {
  return text.split(", ").map((entry) => {
    const [interfaceName, ip, bits] = entry.split(/[ /]/);
    const isLoopback = interfaceName === "lo";
    const isTunnel = interfaceName === "wg0";
    return { ip: parseTestIp(ip), bits: Number(bits), interfaceName, isLoopback, isTunnel };
  });
}

function choose(seed: string, host: string, advertised = "172.17.0.1"): string | undefined {
  const subnets = parseSubnets(`lo 127.0.0.1/8, docker0 172.17.0.1/16, ${host}`);
  const ip = choosePrimaryIp(parseTestIp(seed), parseTestIp(advertised), subnets);
  return ip && formatIp(ip);
}

test.for([
  ["a single address", "eth0 10.0.0.1/24, eth0 10.0.0.9/32", "10.0.0.1"],
  ["a secondary address", "eth0 10.0.0.1/24, eth0 10.0.0.9/24", "10.0.0.1"],
  ["a single address in another subnet", "eth0 192.0.2.1/24, eth0 10.0.0.9/32", "192.0.2.1"],
  ["in a second subnet of the interface", "eth0 192.0.2.1/24, eth0 10.0.0.9/29", "10.0.0.9"],
  ["a VPN's address within the LAN's subnet", "eth0 10.0.5.1/16, wg0 10.0.0.9/32", "10.0.0.9"],
  ["beside another single address", "eth0 192.0.2.1/32, eth0 10.0.0.9/32", "192.0.2.1"],
  ["older than the interface's lease", "eth0 10.0.0.9/32, eth0 10.0.0.1/24", "10.0.0.1"],
  ["on a macvlan", "eth0 10.0.0.1/24, vrrp.51 10.0.0.9/24", "10.0.0.1"],
  ["on a dummy", "dummy0 10.0.0.9/32, eth0 10.0.0.1/24", "10.0.0.1"],
  ["on loopback", "lo 10.0.0.9/32, eth0 10.0.0.1/24", "10.0.0.1"],
  ["on loopback, outside all subnets", "lo 10.0.0.9/32, eth0 192.0.2.1/24", undefined],
  ["the interface's only address", "eth0 192.0.2.1/24, eth1 10.0.0.9/24", "10.0.0.9"],
  ["the address of a VPN", "eth0 192.0.2.1/24, wg0 10.0.0.9/32", "10.0.0.9"],
  ["within a VPN's wide subnet", "wg0 10.5.0.1/8, eth0 10.0.0.9/24", "10.0.0.9"],
  ["beside a virtual IP", "eth0 10.0.0.9/24, eth0 10.0.0.100/24", "10.0.0.9"],
  ["beside a link-local address", "eth0 169.254.0.1/16, eth0 10.0.0.9/24", "10.0.0.9"],
  ["no longer listed", "eth0 10.0.0.1/24", undefined],
] as const)("a seed 10.0.0.9 that is %s (%s) selects %s", ([, host, expected]) => {
  expect(choose("10.0.0.9", host)).toBe(expected);
});

test.for([
  ["eth0 fd00::9/64, eth0 fd00::1/64, eth0 fe80::1/64", "fd00::1"],
  ["eth0 fd00::1/64, vrrp.51 fd00::9/64", "fd00::1"],
  ["eth0 fd00::9/64, eth0 2001:db8::1/64", "fd00::9"],
  ["eth0 10.0.0.1/24, eth0 fd00::9/64", "fd00::9"],
] as const)("a seed fd00::9 on a host with %s selects %s", ([host, expected]) => {
  expect(choose("fd00::9", host)).toBe(expected);
});

test.for(["10.0.0.2", "10.0.0.9"])(
  "keeps the advertised address %s on the seed's network",
  (ip) => {
    expect(choose("10.0.0.9", "eth0 10.0.0.1/24, eth0 10.0.0.2/24, eth0 10.0.0.9/32", ip)).toBe(ip);
  },
);
