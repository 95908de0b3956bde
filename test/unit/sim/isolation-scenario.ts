import { SeededRandom } from "../../../src/base/random.ts";
import { type Millis, seconds } from "../../../src/base/units.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import type { GossipCluster } from "../../support/lb/gossip-cluster.ts";
import { enableProbes, listWebServers } from "../../support/lb/history-profiles.ts";
import { World } from "../../support/lb/world.ts";

export interface IsolationScenario {
  readonly seed: number;
  readonly profile: "lan" | "local";
  /** Whose host is isolated: the balancer's or that of the last web server. */
  readonly isolated: "balancer" | "server";
  /** How long the host is isolated. The seed adds up to one second. */
  readonly duration: Millis;
  /** The number of web servers (default 4). */
  readonly servers?: number;
  /** Whether the balancer probes services itself (default false). */
  readonly probe?: boolean;
  /** The links come back one after another, this far apart (default 0). */
  readonly stagger?: Millis;
  /** Whether the host of `web1` goes down halfway through the isolation. */
  readonly crash?: boolean;
}

export interface IsolationOutcome {
  /** Healthy web servers that a member other than the isolated one suspected or declared dead. */
  readonly accused: readonly string[];
  /** Healthy web servers that the proxy stopped sending requests to at any time. */
  readonly drained: readonly string[];
  /** The time from the end of the isolation until every view and the proxy were right for good. */
  readonly convergedAfter: Millis | undefined;
}

/** How long the cluster is observed after the isolation ends. */
const observationTime: Millis = seconds(45);

/** Isolates one host from a healthy cluster with a balancer, reconnects it, and reports the damage. */
export async function runIsolation(scenario: IsolationScenario): Promise<IsolationOutcome> {
  const { seed, profile, duration, servers = 4, probe = false, stagger = 0, crash } = scenario;
  const random = new SeededRandom(seed, 0x150);
  const gossip = { timing: timingProfiles[profile], isolation: true, compression: false };
  const config = probe ? enableProbes() : {};
  const world = await World.start(seed, { members: listWebServers(1, servers), gossip, config });
  const cluster = world.cluster as GossipCluster;
  const { simulator } = cluster;
  const { proxy } = world.harness;
  await world.advance(seconds(30 * random.next()));

  const webNodes = simulator.nodes.slice(1);
  const victim = crash === true ? simulator.node(1) : undefined;
  const isolated = simulator.node(scenario.isolated === "balancer" ? 0 : servers);
  const survivors = webNodes.filter((node) => node !== victim).map(({ name }) => name);
  const healthy = survivors.filter((name) => name !== isolated.name);
  const accused = new Set<string>();
  const drained = new Set<string>();
  const { observer } = simulator;
  simulator.observer = {
    onStep: (process) => {
      observer?.onStep?.(process);
      if (process.name === isolated.name) return;
      for (const { name, state } of process.serf.swimMembers()) {
        if (state !== "alive" && healthy.includes(name)) accused.add(name);
      }
    },
  };
  proxy.onChange = () => {
    for (const name of healthy) if (!proxy.ready.includes(name)) drained.add(name);
  };

  const peers = simulator.nodes.filter((node) => node !== isolated);
  const reconnects = peers.map((peer) => cluster.disconnect(isolated, peer));
  await world.advance(duration / 2);
  if (victim !== undefined) cluster.crash(victim, true);
  await world.advance(duration / 2 + seconds(random.next()));
  for (const reconnect of reconnects) {
    reconnect();
    await world.advance(stagger);
  }

  const expected = ["lb1", ...survivors].sort().join();
  const isConverged = (): boolean =>
    proxy.ready.join() === survivors.toSorted().join() &&
    simulator.nodes.every(
      ({ process }) => process?.up !== true || aliveNames(process) === expected,
    );
  let convergedAfter: Millis | undefined;
  for (let elapsed = 0; elapsed < observationTime; elapsed += 250) {
    convergedAfter = isConverged() ? (convergedAfter ?? elapsed) : undefined;
    await world.advance(250);
  }
  return { accused: [...accused].sort(), drained: [...drained].sort(), convergedAfter };
}

function aliveNames({ serf }: SimProcess): string {
  const alive = serf.members().filter(({ status }) => status === "alive");
  return alive
    .map(({ name }) => name)
    .sort()
    .join();
}
