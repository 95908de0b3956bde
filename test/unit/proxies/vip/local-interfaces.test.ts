import { expect, test } from "vitest";
import { parseIpAddrOutput } from "../../../../src/proxies/vip/interface-address.ts";

test("parses the link state and the IPv4 addresses from the output of ip addr show", () => {
  const output = `1: lo: <LOOPBACK,UP,LOWER_UP> mtu 65536 qdisc noqueue state UNKNOWN group default qlen 1000
    link/loopback 00:00:00:00:00:00 brd 00:00:00:00:00:00
    inet 127.0.0.1/8 scope host lo
       valid_lft forever preferred_lft forever
2: eth0.10@eth0: <NO-CARRIER,BROADCAST,MULTICAST,UP> mtu 1500 qdisc noqueue state LOWERLAYERDOWN
    inet 192.0.2.11/24 brd 192.0.2.255 scope global eth0.10
    inet 192.0.2.10/24 scope global secondary eth0.10:1
    inet6 fe80::1/64 scope link
13: eth1: <BROADCAST,MULTICAST> mtu 1500 qdisc noop state DOWN group default qlen 1000
`;
  expect(parseIpAddrOutput(output)).toEqual([
    { name: "lo", isLinkUp: true, addresses: ["127.0.0.1/8"] },
    { name: "eth0.10", isLinkUp: false, addresses: ["192.0.2.11/24", "192.0.2.10/24"] },
    { name: "eth1", isLinkUp: false, addresses: [] },
  ]);
});
