import { expect, test } from "vitest";
import { diagnoseAdvertisedAddress } from "../../../../../src/agent/net/diagnosis/address-diagnosis.ts";
import type { Address } from "../../../../../src/base/cluster/address.ts";
import { parseIpRange } from "../../../../../src/base/cluster/ip-ranges.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";

const subnets = ["127.0.0.1/8", "10.0.0.2/24", "10.0.0.3/24", "172.17.0.2/16"].map(parseIpRange);

function parseAddress(text: string): Address {
  const [ip = "", port = "7946"] = text.split(":");
  return { ip: parseTestIp(ip), port: Number(port) };
}

interface Case {
  readonly advertised: string;
  readonly peer?: string;
  readonly bound?: string;
  readonly seenAs?: string;
}

test.for<[string, string, Case]>([
  ["the address that the peer sees", "correct", { advertised: "10.0.0.2", seenAs: "10.0.0.2" }],
  ["a second address on the subnet", "correct", { advertised: "10.0.0.3", seenAs: "10.0.0.2" }],
  ["a Serf peer on the same subnet", "correct", { advertised: "10.0.0.2" }],
  ["a Serf peer behind a router", "unknown", { advertised: "10.0.0.2", peer: "10.9.0.1" }],
  ["a bridge address behind NAT", "nat", { advertised: "172.17.0.2", seenAs: "192.0.2.7" }],
  ["another host's address behind NAT", "nat", { advertised: "192.0.2.8", seenAs: "192.0.2.7" }],
  ["the NAT's address", "forwarded", { advertised: "192.0.2.7", seenAs: "192.0.2.7" }],
  ["an external address with a Serf peer", "forwarded", { advertised: "192.0.2.7" }],
  ["an unbound port", "forwarded", { advertised: "10.0.0.2:32001", seenAs: "10.0.0.2" }],
  ["an unbound address", "forwarded", { advertised: "10.0.0.2", bound: "10.0.0.3" }],
  ["another host's address", "foreign", { advertised: "10.0.0.22", seenAs: "10.0.0.2" }],
  ["the other network", "other-network", { advertised: "172.17.0.2", seenAs: "10.0.0.2" }],
  ["the other network with a Serf peer", "other-network", { advertised: "172.17.0.2" }],
  ["a peer with the same address", "self", { advertised: "192.0.2.7", peer: "192.0.2.7" }],
  ["a peer with a local address", "self", { advertised: "10.0.0.2", peer: "172.17.0.2" }],
  ["a peer on another local port", "correct", { advertised: "10.0.0.2", peer: "10.0.0.2:7947" }],
  [
    "a peer bound to another local address",
    "correct",
    { advertised: "10.0.0.2", bound: "10.0.0.2", peer: "10.0.0.3" },
  ],
])("judges %s as %s", ([, verdict, { advertised, bound, peer, seenAs }]) => {
  const path = {
    peer: parseAddress(peer ?? "10.0.0.1"),
    seenAs: seenAs === undefined ? undefined : parseTestIp(seenAs),
    source: parseTestIp("10.0.0.2"),
  };
  const local = {
    advertised: parseAddress(advertised),
    bound: parseAddress(bound ?? "0.0.0.0"),
    subnets,
  };
  expect(diagnoseAdvertisedAddress(path, local).verdict).toBe(verdict);
});

test("does not blame the address of a host that cannot list its interfaces", () => {
  const own = parseAddress("10.0.0.2");
  const path = { peer: parseAddress("10.0.0.1"), seenAs: own.ip, source: own.ip };
  const local = { advertised: own, bound: own, subnets: [] };
  expect(diagnoseAdvertisedAddress(path, local).verdict).toBe("unknown");
});

test.for([
  { seenAs: "fd00:1::abcd", verdict: "correct" },
  { seenAs: "fd00:2::1", verdict: "other-network" },
])("judges fd00:1::1 as $verdict if a peer behind a router sees $seenAs", ({ seenAs, verdict }) => {
  const at = (ip: string): Address => ({ ip: parseTestIp(ip), port: 7946 });
  const own = ["fd00:1::1/64", "fd00:1::abcd/64", "fd00:2::1/64"].map(parseIpRange);
  const path = { peer: at("fd00:9::1"), seenAs: parseTestIp(seenAs), source: undefined };
  const local = { advertised: at("fd00:1::1"), bound: at("::"), subnets: own };
  expect(diagnoseAdvertisedAddress(path, local).verdict).toBe(verdict);
});
