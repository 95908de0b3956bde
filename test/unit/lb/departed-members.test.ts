import { expect, test } from "vitest";
import { DnsNameIndex } from "../../../src/dns/name-index.ts";
import { History, type HistoryProfile } from "../../support/lb/history.ts";
import { enableProbes, listWebServers } from "../../support/lb/history-profiles.ts";
import { member, primaryPool } from "../../support/lb/policy.ts";
import { sampleBalancer } from "../../support/lb/samples.ts";
import { sampleSize, seeds } from "../../support/seeds.ts";

/* A departed member stays listed for a day, while other members reuse its address. */

const nodes = listWebServers(1, 4);
const ips = [
  ...nodes.map((_, index) => `10.0.0.${index + 1}`),
  ...Array.from({ length: 7 }, (_, index) => `10.1.0.${index}`),
];

/** Their names sort before and after those of the servers, because ties are broken by name. */
const departed = ips.flatMap((ip, index) => [
  member(`a${index}`, { ip, status: "failed" }),
  member(`left${index}`, { ip, status: "left" }),
  member(`z${index}`, { ip, status: "failed" }),
]);

const dnsNames = [
  "web.service.serf",
  ...nodes.map((node) => `${node}.node.serf`),
  ...ips.map((ip) => `${ip.split(".").reverse().join(".")}.in-addr.arpa`),
];

function createProfile(world): HistoryProfile {
  return {
    world: { members: nodes, ...world },
    nodes,
    actions: [
      ...["rejoin", "rejoin", "rejoin", "ready", "leave", "leave", "crash", "moveToSharedAddress"],
      ...["drainWithDeadline", "startRequests", "restartAgent", "loseState"],
    ],
    drawPause: (world) => world.pick([10, 300, 4_000, 15_000]),
    checkInterval: { first: 15_000, max: 15_000 },
    invariants: [],
    ending: { actions: [], duration: 0 },
  };
}

function resolveNames(members) {
  const naming = { domain: "serf", datacenter: "dc1", services: new Map() };
  const index = new DnsNameIndex(naming, { self: "lb1", members });
  return dnsNames.map((name) => index.find(name)).map((it) => it.targetSet?.targets ?? it);
}

/** Plays a history with `extra` in every member list, and returns the outcome of each step. */
async function recordHistory(profile: HistoryProfile, seed: number, extra) {
  const history = await History.start(profile, seed);
  const { harness } = history.world;
  harness.bystanders = extra;
  const outcomes = [];
  for (let step = 0; step < 60; step += 1) {
    outcomes.push({
      action: await history.step(),
      file: harness.file.text,
      servers: structuredClone(harness.proxy.servers),
      drains: nodes.map((node) => harness.balancer.drainStatus(node)),
      answers: resolveNames([...harness.members.values(), ...extra]),
    });
  }
  return outcomes;
}

const { exclusive } = primaryPool;
const exclusivePools = sampleBalancer().pools.map((pool) => ({ ...pool, exclusive }));
const setups = [
  { name: "health checks", world: { config: enableProbes() } },
  { name: "reloads", world: { runtime: false } },
  { name: "an exclusive pool", world: { members: ["web1"], config: { pools: exclusivePools } } },
];

test.for(seeds(sampleSize(2)).flatMap((seed) => setups.map((setup) => ({ ...setup, seed }))))(
  "departed members at the same addresses change no server, drain or DNS answer with $name (SEED=$seed)",
  async ({ seed, world }) => {
    const fresh = await recordHistory(createProfile(world), seed, []);
    const aged = await recordHistory(createProfile(world), seed, departed);
    expect(new Set(fresh.map(({ file }) => file)).size).toBeGreaterThan(3);
    for (const [step, outcome] of fresh.entries())
      expect(aged[step], `step ${step}`).toEqual(outcome);
  },
);
