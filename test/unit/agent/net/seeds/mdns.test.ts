import { describe, expect, test } from "vitest";
import { createMdnsPeerDiscovery } from "../../../../../src/agent/net/seeds/mdns.ts";
import {
  createMdnsResponder,
  extractMdnsPeers,
  getMdnsServiceName,
} from "../../../../../src/agent/net/seeds/mdns-records.ts";
import { formatAddress, parseIp } from "../../../../../src/base/cluster/address.ts";
import type { Bytes } from "../../../../../src/base/units.ts";
import type { DnsRecord, DnsRecordTypeName } from "../../../../../src/dns/records.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";

const service = "_serf_mycl._tcp.local";
const advertised = { ip: parseTestIp("10.77.0.1"), port: 7_950 };
const announcement = { cluster: "mycl", nodeName: "stock.a", hostName: "vm", advertised };

/**
 * The following records are those that Serf 0.9.4 sends for member `stock.a` of cluster `mycl` on
 * host `vm`.
 */
const instance = `stock.a.${service}`;
const pointer: DnsRecord = { name: service, type: "PTR", ttl: 120, data: instance };
const server: DnsRecord = {
  name: instance,
  type: "SRV",
  ttl: 120,
  data: { priority: 10, weight: 1, port: 7_950, target: "vm" },
};
const address: DnsRecord = { name: "vm", type: "A", ttl: 120, data: advertised.ip };
const text: DnsRecord = { name: instance, type: "TXT", ttl: 120, data: ["Serf 'mycl' cluster"] };
const enumerationName = "_services._dns-sd._udp.local";
const enumeration: DnsRecord = { name: enumerationName, type: "PTR", ttl: 120, data: service };

test.for<{ name: string; type: DnsRecordTypeName; records: DnsRecord[] }>([
  { name: service, type: "PTR", records: [pointer, server, address, text] },
  { name: service, type: "ANY", records: [pointer, server, address, text] },
  { name: "_SERF_mycl._tcp.local.", type: "PTR", records: [pointer, server, address, text] },
  { name: service, type: "SRV", records: [] },
  { name: service, type: "TXT", records: [] },
  { name: "_serf_other._tcp.local", type: "PTR", records: [] },
  { name: instance, type: "SRV", records: [server, address] },
  { name: instance, type: "TXT", records: [text] },
  { name: instance, type: "A", records: [address] },
  { name: instance, type: "AAAA", records: [] },
  { name: instance, type: "ANY", records: [server, address, text] },
  { name: enumerationName, type: "PTR", records: [enumeration] },
  { name: "vm", type: "A", records: [address] },
])("returns the expected records for a $type query for $name", ({ name, type, records }) => {
  expect(createMdnsResponder(announcement)({ name, type })).toEqual(records);
});

test.for([
  { ip: "::ffff:10.77.0.1", type: "A", data: "10.77.0.1" },
  { ip: "fd00::1", type: "AAAA", data: "fd00::1" },
] as const)("announces $ip as a record of type $type", ({ data, ip, type }) => {
  const local = { ...advertised, ip: parseIp(ip) as Bytes };
  const responder = createMdnsResponder({ ...announcement, advertised: local });
  expect(responder({ name: "vm", type })).toEqual([{ ...address, type, data: parseTestIp(data) }]);
});

test.for([
  { nodeName: "a", label: "a" },
  { nodeName: ".a..b.", label: "a.b" },
  { nodeName: "...", label: "_" },
  { nodeName: `${"x".repeat(70)}.y`, label: `${"x".repeat(63)}.y` },
  { nodeName: "ü".repeat(40), label: "ü".repeat(31) },
  {
    nodeName: "x".repeat(60).concat(".").repeat(4),
    label: `${"x".repeat(60)}.${"x".repeat(60)}.xxxxx`,
  },
])("converts the node name $nodeName to valid DNS labels", ({ nodeName, label }) => {
  const [first] = createMdnsResponder({ ...announcement, nodeName })({
    name: service,
    type: "PTR",
  });
  expect(first).toMatchObject({ data: `${label}.${service}` });
});

test.for([".", "a..b", "a.", "x".repeat(58), "a.".repeat(60).concat("a")])(
  "rejects the cluster name '%s'",
  (cluster) => {
    expect(() => getMdnsServiceName(cluster)).toThrow("is not valid in a DNS name");
  },
);

describe("extractMdnsPeers", () => {
  const extract = (records: readonly DnsRecord[]): string[] =>
    extractMdnsPeers(records, service).map(formatAddress);

  test("combines SRV ports with the addresses of their target hosts", () => {
    expect(extract([pointer, server, address, text])).toEqual(["10.77.0.1:7950"]);
    const ipv6: DnsRecord = { name: "VM.", type: "AAAA", ttl: 120, data: parseTestIp("fd00::1") };
    expect(extract([ipv6, server])).toEqual(["[fd00::1]:7950"]);
  });

  test("ignores other services, SRV records without an address, and port 0", () => {
    const otherService: DnsRecord = { ...server, name: "stock.a._serf_other._tcp.local" };
    const portless: DnsRecord = {
      ...server,
      data: { priority: 10, weight: 1, port: 0, target: "vm" },
    };
    const otherHost: DnsRecord = { ...address, name: "elsewhere" };
    expect(extract([otherService, address])).toEqual([]);
    expect(extract([portless, address])).toEqual([]);
    expect(extract([server, otherHost])).toEqual([]);
  });

  test("returns at most 64 peers per packet", () => {
    expect(extract([...Array.from({ length: 100 }, () => server), address])).toHaveLength(64);
  });
});

/** Polls for peers, with each of `ips` responding immediately. */
function findPeers(...ips: string[]) {
  const find = createMdnsPeerDiscovery(announcement, async (queried, onRecords) => {
    expect(queried).toBe(service);
    for (const ip of ips) onRecords([server, { ...address, data: parseTestIp(ip) } as DnsRecord]);
  });
  return find();
}

test("deduplicates discovered peers and excludes the local agent", async () => {
  const found = await findPeers("10.77.0.1", "10.77.0.2", "10.77.0.3", "10.77.0.2");
  expect(found.map(formatAddress)).toEqual(["10.77.0.2:7950", "10.77.0.3:7950"]);
});

test("rejects with an error that gives the cause when no mDNS query can be sent", async () => {
  const find = createMdnsPeerDiscovery(announcement, () =>
    Promise.reject(new Error("no interface")),
  );
  await expect(find()).rejects.toThrow("Failed to poll for new hosts: no interface");
});
