import { expect, test } from "vitest";
import { timingProfiles } from "../../../../src/swim/config.ts";
import { openPacket } from "../../../../src/wire/envelope.ts";
import { decodePacket } from "../../../../src/wire/packet.ts";
import { SerfCluster } from "../../../support/cluster/serf-cluster.ts";

/** Without push/pull, only packets can deliver a tag. */
const timing = { ...timingProfiles.lan, pushPullInterval: 86_400_000 };

function startCluster(balancerCount: number) {
  const cluster = new SerfCluster();
  const names = Array.from({ length: balancerCount }, (_, index) => `lb${index}`);
  const [web, , , ...balancers] = cluster.addJoined(["web", "web2", "web3", ...names], { timing });
  for (const { serf } of balancers)
    serf.setTags(cluster.now, new Map([["balancer", "edge"]]), () => {});
  cluster.run(5_000);
  const setTag = (name: string, value: string) =>
    web.serf.setTags(cluster.now, new Map([[name, value]]), () => {});
  return { balancers, cluster, setTag, web };
}

test.for([
  ["state", "draining", 1_000],
  ["state", "ready", 1_000],
  ["state", "maint", 4_000],
  ["degraded", "slow", 1_000],
] as const)("delivers %s=%s after its packets were lost for %i ms", ([name, value, outage]) => {
  const { balancers, cluster, setTag, web } = startCluster(1);
  // Probes still succeed over TCP, so no refutation delivers the tag.
  cluster.udp = (from) => from !== web;
  setTag(name, value);
  cluster.run(outage);
  expect(balancers[0].serf.member("web")?.tags.get(name)).toBeUndefined();
  cluster.udp = () => true;
  cluster.run(600);
  expect(balancers[0].serf.member("web")?.tags.get(name)).toBe(value);
});

test.for([
  { balancers: 0, changes: 1, extra: 0 },
  { balancers: 2, changes: 1, extra: 10 },
  { balancers: 2, changes: 20, extra: 10 },
  { balancers: 10, changes: 1, extra: 40 },
])("sends $extra extra messages for $changes changes and $balancers balancers", (row) => {
  const countAliveMessages = (tag: string): number => {
    const { cluster, setTag, web } = startCluster(row.balancers);
    for (let change = 0; change < row.changes; change += 1) setTag(tag, String(change));
    cluster.run(20_000);
    return web.sent
      .flatMap(({ payload }) => decodePacket(openPacket(payload, { keyring: undefined })).messages)
      .filter(({ kind }) => kind === "alive").length;
  };
  expect(countAliveMessages("state") - countAliveMessages("other")).toBe(row.extra);
});
