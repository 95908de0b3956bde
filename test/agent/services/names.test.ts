import { expect, onTestFinished, test } from "vitest";
import { parseDnsPlan } from "../../../src/agent/config/dns-plan.js";
import { defaultSettings } from "../../../src/agent/config/merge.js";
import type { Settings } from "../../../src/agent/config/settings.js";
import { DnsComponent } from "../../../src/agent/services/names.js";
import { parseIp } from "../../../src/base/address.js";
import type { Member, MemberStatus } from "../../../src/base/member.js";
import type { Bytes } from "../../../src/base/units.js";
import { askUdp } from "../../dns/client.js";
import { RecordedLog } from "../../support/recorded-log.js";

function member(name: string, last: number, status: MemberStatus = "alive"): Member {
  const versions = { min: 1, max: 5, current: 5 };
  return {
    name,
    address: { ip: parseIp(`10.0.0.${last}`) as Bytes, port: 7_946 },
    tags: new Map([["role", "web"]]),
    status,
    protocol: versions,
    delegate: versions,
  };
}

const local = member("web1", 1);

async function startNames(more: Partial<Settings> = {}) {
  const log = new RecordedLog();
  const group = { members: [local, member("web2", 2)], isIsolated: false };
  const settings: Settings = { ...defaultSettings, dnsAddr: ["127.0.0.1:0"], ...more };
  const names = new DnsComponent({
    log,
    now: () => 0,
    schedule: () => () => {},
    serf: {
      local,
      members: () => group.members,
      isSuspected: () => false,
      health: () => ({ isolated: group.isIsolated, awareness: 0 }),
    },
    isJoined: () => true,
    plan: await parseDnsPlan(settings),
  });
  await names.listen();
  onTestFinished(() => names.stop());
  const ask = async (text: string): Promise<readonly string[]> =>
    [...(await askUdp(names.addresses[0] as string, text)).answers].sort();
  return { ask, group, log, names, settings };
}

test("keeps serving a member that fails while the agent is isolated and drops it afterwards", async () => {
  const { ask, group, names } = await startNames();
  expect(await ask("A web.gossipd")).toEqual(["10.0.0.1", "10.0.0.2"]);
  group.isIsolated = true;
  group.members = [local, member("web2", 2, "failed")];
  names.onMembersChanged();
  expect(await ask("A web.gossipd")).toEqual(["10.0.0.1", "10.0.0.2"]);
  names.onMembersChanged();
  expect(await ask("A web2.node.gossipd")).toEqual(["10.0.0.2"]);
  group.isIsolated = false;
  expect(await ask("A web.gossipd")).toEqual(["10.0.0.1"]);
});

test("applies new DNS settings on reload and keeps the old ones if they are invalid", async () => {
  const { ask, log, names, settings } = await startNames();
  const dnsServices = { all: "*" };
  await names.reload({ ...settings, dnsDomain: "Consul.", dnsServices });
  expect(await ask("A all.consul")).toHaveLength(2);
  await names.reload({ ...settings, dnsServices: { all: "role=" } });
  expect(await ask("A all.consul")).toHaveLength(2);
  expect(log.at("error")).toEqual(["dns configuration refused, the old one stays"]);
});

test.for([
  { dnsDomain: "my domain", fault: "dns_domain my domain: a domain has labels of" },
  { dnsDomain: "home.local", fault: ".local is for multicast DNS" },
  { dnsServices: { node: "*" }, fault: "dns_services node: a name has letters" },
  { dnsServices: { a: "role=" }, fault: "dns_services a: selector" },
  { dnsServices: { a: 1 }, fault: "dns_services a: expected a selector" },
  { dnsAllow: ["10.0.0.0/33"], fault: "dns_allow: 10.0.0.0/33 is no address and no network" },
  { dnsAddr: ["localhost"], fault: "-dns-addr localhost: no port: say host:port or a port" },
])("rejects invalid DNS settings with: $fault", async ({ fault, ...wrong }) => {
  const settings = { ...defaultSettings, dnsAddr: ["53"], ...wrong };
  await expect(parseDnsPlan(settings)).rejects.toThrow(fault);
});
