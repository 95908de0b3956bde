import type { Socket } from "node:dgram";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { expect, onTestFinished, test, vi } from "vitest";
import { DnsComponent } from "../../../../src/agent/components/dns-component.ts";
import { parseDnsServerConfig } from "../../../../src/agent/config/dns-server-config.ts";
import { defaultSettings } from "../../../../src/agent/config/merge.ts";
import type { Settings } from "../../../../src/agent/config/settings.ts";
import type { Member, MemberStatus } from "../../../../src/base/cluster/member.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../../support/agent/embedded-agent.ts";
import { queryUdp } from "../../../support/dns/client.ts";
import { freshIp } from "../../../support/harness/loopback.ts";
import { createMember } from "../../../support/members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { closedPort } from "../../../support/system/ports.ts";

function member(name: string, lastOctet: number, status: MemberStatus = "alive"): Member {
  return createMember(name, { ip: `10.0.0.${lastOctet}`, tags: { role: "web" }, status });
}

const local = member("web1", 1);

async function startDns(overrides: Partial<Settings> = {}) {
  const log = new RecordedLog();
  const cluster = { members: [local, member("web2", 2)], isIsolated: false };
  const settings: Settings = { ...defaultSettings, dnsAddr: ["127.0.0.1:0"], ...overrides };
  const dns = new DnsComponent({
    log,
    now: () => 0,
    schedule: () => () => {},
    serf: {
      local,
      members: () => cluster.members,
      isSuspected: () => false,
      health: () => ({ isolated: cluster.isIsolated, awareness: 0 }),
    },
    isJoined: () => true,
    listHostAddresses: () => [Uint8Array.of(203, 0, 113, 1)],
    plan: await parseDnsServerConfig(settings),
  });
  await dns.listen();
  onTestFinished(() => dns.stop());
  const resolve = async (text: string): Promise<readonly string[]> =>
    [...(await queryUdp(dns.addresses[0] as string, text)).answers].sort();
  return { resolve, cluster, log, dns, settings };
}

test("keeps a member that fails while the agent is isolated in DNS answers until the isolation ends", async () => {
  const { resolve, cluster, dns } = await startDns();
  expect(await resolve("A web.gossipd")).toEqual(["10.0.0.1", "10.0.0.2"]);
  cluster.isIsolated = true;
  cluster.members = [local, member("web2", 2, "failed")];
  dns.onMembersChanged();
  expect(await resolve("A web.gossipd")).toEqual(["10.0.0.1", "10.0.0.2"]);
  dns.onMembersChanged();
  expect(await resolve("A web2.node.gossipd")).toEqual(["10.0.0.2"]);
  cluster.isIsolated = false;
  expect(await resolve("A web.gossipd")).toEqual(["10.0.0.1"]);
});

test("explains a name from the same index until the members or the settings change", async () => {
  const { cluster, dns, settings } = await startDns({ dnsAddr: [] });
  const explain = async (current: Settings) => {
    const { name, members } = await dns.resolve("web", current);
    return [name, ...members.map((it) => it.name)];
  };
  expect(await explain(settings)).toEqual(["web.gossipd", "web1", "web2"]);
  cluster.members = [local];
  expect(await explain(settings)).toEqual(["web.gossipd", "web1", "web2"]);
  dns.onMembersChanged();
  expect(await explain(settings)).toEqual(["web.gossipd", "web1"]);
  expect(await explain({ ...settings, dnsDomain: "example" })).toEqual(["web.example", "web1"]);
});

test("delays the answer to a DNS query until the agent has joined", async () => {
  const web = await startEmbeddedAgent({ tags: { role: "web" } });
  const address = `${freshIp()}:10053`;
  const late = await startEmbeddedAgent({
    retryJoin: [`127.0.0.1:${closedPort}`],
    dnsAddr: [address],
  });
  // The query cannot expire, however long the join takes.
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const response = queryUdp(address, "A web.gossipd");
  // A name in another zone is refused at once, which shows that the first query has arrived.
  expect((await queryUdp(address, "A web.invalid")).rcode).toBe("REFUSED");
  await late.join([getGossipAddress(web)]);
  expect((await response).answers).toEqual([web.self.address]);
});

test("applies new DNS settings on reload and keeps the old ones if they are invalid", async () => {
  const { resolve, log, dns, settings } = await startDns();
  const dnsServices = { all: "*" };
  await dns.reload({ ...settings, dnsDomain: "Consul.", dnsServices });
  expect(await resolve("A all.consul")).toHaveLength(2);
  await dns.reload({ ...settings, dnsServices: { all: "role=" } });
  expect(await resolve("A all.consul")).toHaveLength(2);
  expect(log.messagesAt("error")).toEqual([
    "invalid DNS configuration; keeping the previous configuration",
  ]);
});

test.for([
  { client: "203.0.113.1", dnsAllow: [], dropped: 0 },
  { client: "203.0.113.2", dnsAllow: [], dropped: 1 },
  { client: "203.0.113.1", dnsAllow: ["10.0.0.0/8"], dropped: 1 },
])(
  "on the host 203.0.113.1 with dns_allow $dnsAllow, drops $dropped packets from $client",
  async ({ client, dnsAllow, dropped }) => {
    const sockets: Socket[] = [];
    const onSocket = (message: unknown) =>
      void sockets.push((message as { socket: Socket }).socket);
    subscribe("udp.socket", onSocket);
    const { dns } = await startDns({ dnsAllow }).finally(() => unsubscribe("udp.socket", onSocket));
    // An empty packet passes through the access check but gets no reply.
    expect(sockets[0]?.emit("message", Buffer.alloc(0), { address: client, port: 53 })).toBe(true);
    expect(dns.stats?.dropped.stranger).toBe(dropped);
  },
);

test("caps a TTL of 200 years at 2^31 - 1 seconds", async () => {
  const { dns } = await startDns({ dnsTtl: 200 * 365 * 86_400_000 });
  const { ttls } = await queryUdp(dns.addresses[0] as string, "A web.gossipd");
  expect(ttls).toEqual(new Set([2 ** 31 - 1]));
});

test("serves the configured datacenter and no other", async () => {
  const { resolve } = await startDns({ dnsDatacenter: "EU-1" });
  expect(await resolve("A web.service.eu-1.gossipd")).toHaveLength(2);
  expect(await resolve("A web.service.dc1.gossipd")).toEqual([]);
});

test.for([
  {
    dnsDomain: "my domain",
    fault: "dns_domain my domain: invalid domain (expected dot-separated labels",
  },
  { dnsDomain: "home.local", fault: ".local is reserved for multicast DNS" },
  { dnsDatacenter: "eu.west", fault: "dns_datacenter eu.west: invalid datacenter name" },
  { dnsDatacenter: "node", fault: "dns_datacenter node: invalid datacenter name" },
  { dnsServices: { node: "*" }, fault: "dns_services node: invalid service name" },
  { dnsServices: { a: "role=" }, fault: "dns_services a: invalid selector" },
  { dnsServices: { a: 1 }, fault: 'dns_services a: expected a selector string such as "role=web"' },
  { dnsAllow: ["10.0.0.0/33"], fault: 'dns_allow: invalid IP address or CIDR range "10.0.0.0/33"' },
  {
    dnsAddr: ["localhost"],
    fault: "-dns-addr localhost: missing port (expected HOST:PORT or PORT)",
  },
])("rejects invalid DNS settings with: $fault", async ({ fault, ...invalid }) => {
  const settings = { ...defaultSettings, dnsAddr: ["53"], ...invalid };
  await expect(parseDnsServerConfig(settings)).rejects.toThrow(fault);
});
