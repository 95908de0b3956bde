import { afterAll, describe, expect, test } from "vitest";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import { randomIntBelow, SeededRandom } from "../../../src/base/random.ts";
import { type Millis, seconds } from "../../../src/base/units.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { seeds } from "../../support/seeds.ts";

const roundsPerSeed = 10;

/** The gossip interval of the lan profile. */
const gossipRound: Millis = 200;

/** How long to keep running after convergence, to check that no further events are emitted. */
const settleTime = seconds(12);

/** How a member departs and how long it stays down. */
const departures = [
  { how: "kill", away: 0 },
  { how: "kill", away: 700 },
  { how: "kill", away: 1_900 },
  { how: "kill", away: 4_000 },
  { how: "kill", away: 9_000 },
  { how: "kill", away: 20_000 },
  { how: "kill", away: 45_000 },
  { how: "leave", away: 0 },
  { how: "leave", away: 1_500 },
  { how: "leave", away: 10_000 },
] as const;

/** The time each member took to accept a restarted node's new address, across all rounds. */
const acceptanceTimes: Millis[] = [];

/**
 * A cluster whose members restart at new addresses while others join, leave and change their tags.
 */
class Churn {
  readonly cluster: SerfCluster;
  /** The permanent members, which depart only when a test restarts them. */
  readonly #nodes = new Map<string, ClusterNode>();
  readonly #random: SeededRandom;
  #transientCount = 0;
  #hosts = 0;

  constructor(seed: number) {
    this.cluster = new SerfCluster({ seed, loss: 0.02 });
    this.#random = new SeededRandom(seed, 77);
    const names = Array.from({ length: 9 }, (_, index) => `n${index + 1}`);
    for (const name of names) this.#nodes.set(name, this.#add(name));
    const [first, ...peers] = this.#nodes.values() as unknown as [ClusterNode, ...ClusterNode[]];
    for (const node of peers) this.cluster.join(node, first);
    this.cluster.run(seconds(20));
  }

  get live(): ClusterNode[] {
    return [...this.#nodes.values()].filter(({ up }) => up);
  }

  pick(): ClusterNode {
    return this.live[randomIntBelow(this.#random, this.live.length)] as ClusterNode;
  }

  /**
   * Schedules background churn over the next few seconds: a transient node joins and leaves, and a
   * member sets a tag.
   */
  scheduleChurn(excluded: string): void {
    const { cluster } = this;
    const run = (action: () => void): void => {
      cluster.at(cluster.now + randomIntBelow(this.#random, 6_000), action);
    };
    run(() => {
      this.#transientCount += 1;
      const transient = this.#add(`guest${this.#transientCount}`);
      cluster.join(transient, this.#pickExcept(excluded));
      cluster.at(cluster.now + seconds(8), () => {
        transient.serf.leave(cluster.now, () =>
          cluster.at(cluster.now, () => cluster.crash(transient)),
        );
        cluster.flush(transient);
      });
    });
    run(() => {
      const node = this.#pickExcept(excluded);
      const tags = new Map([["at", String(cluster.now)]]);
      node.serf.setTags(cluster.now, tags, () => {});
      cluster.flush(node);
    });
  }

  stop(node: ClusterNode, how: "kill" | "leave"): void {
    const { cluster } = this;
    if (how === "leave") {
      let left = false;
      node.serf.leave(cluster.now, () => {
        left = true;
      });
      cluster.flush(node);
      while (!left) cluster.run(50);
    }
    cluster.crash(node);
  }

  /** Starts `name` at an unused address and joins it to the cluster. */
  restart(name: string): ClusterNode {
    const node = this.#add(name);
    this.#nodes.set(name, node);
    this.cluster.join(node, this.#pickExcept(name));
    return node;
  }

  #pickExcept(name: string): ClusterNode {
    const peers = this.live.filter(({ serf }) => serf.local.name !== name);
    return peers[randomIntBelow(this.#random, peers.length)] as ClusterNode;
  }

  #add(name: string): ClusterNode {
    this.#hosts += 1;
    return this.cluster.add(name, { host: this.#hosts });
  }
}

function hasCurrentAddress(node: ClusterNode, { address, serf }: ClusterNode): boolean {
  const member = node.serf.members().find(({ name }) => name === serf.local.name);
  return member?.status === "alive" && formatAddress(member.address) === formatAddress(address);
}

/**
 * Returns the kinds of the events on `node` that report the restarted member at its new address.
 */
function eventsForAddress(
  node: ClusterNode,
  { address, serf }: ClusterNode,
  from: number,
): string[] {
  return node.events.slice(from).flatMap((event) => {
    if (event.kind !== "member-join" && event.kind !== "member-update") return [];
    const found = event.members.some(
      (member) =>
        member.name === serf.local.name && formatAddress(member.address) === formatAddress(address),
    );
    return found ? [event.kind] : [];
  });
}

describe("restarting at a new address under churn", () => {
  test.for(seeds(10))(
    "every member accepts the new address with exactly one event, and no node shuts down (SEED=%i)",
    { timeout: 120_000 },
    (seed) => {
      const churn = new Churn(seed);
      const { cluster } = churn;
      for (let round = 0; round < roundsPerSeed; round += 1) {
        const { away, how } = departures[
          (round + seed) % departures.length
        ] as (typeof departures)[0];
        const victim = churn.pick();
        const { name } = victim.serf.local;
        churn.scheduleChurn(name);
        cluster.run(seconds(1));
        churn.stop(victim, how);
        cluster.run(away);
        const peers = churn.live.filter((node) => node !== victim);
        const before = new Map(peers.map((node) => [node, node.events.length]));
        const since = cluster.now;
        const restarted = churn.restart(name);
        const remaining = new Set(peers);
        while (remaining.size > 0 && cluster.now < since + seconds(30)) {
          cluster.run(10);
          for (const node of remaining) {
            if (!hasCurrentAddress(node, restarted)) continue;
            remaining.delete(node);
            acceptanceTimes.push(cluster.now - since);
          }
        }
        cluster.run(settleTime);
        const what = `round ${round}: ${how}, away ${away} ms`;
        expect({ what, missed: [...remaining].map(({ serf }) => serf.local.name) }).toEqual({
          what,
          missed: [],
        });
        for (const node of peers) {
          const told = eventsForAddress(node, restarted, before.get(node) ?? 0);
          const at = `${what}, told at ${node.serf.local.name}`;
          expect({ at, told: told.length }).toEqual({ at, told: 1 });
        }
        expect(churn.live.map(({ stopped }) => stopped)).toEqual(churn.live.map(() => undefined));
        expect(restarted.up).toBe(true);
      }
    },
  );

  afterAll(() => {
    const sorted = acceptanceTimes.toSorted((a, b) => a - b);
    const quantile = (fraction: number): Millis =>
      sorted[Math.min(sorted.length - 1, Math.floor(fraction * sorted.length))] as Millis;
    const [p50, p90, p99, last] = [0.5, 0.9, 0.99, 1].map(quantile);
    process.stdout.write(
      `accepted by ${sorted.length} members: p50 ${p50} ms, p90 ${p90} ms, p99 ${p99} ms, last ${last} ms (virtual)\n`,
    );
    expect(p50).toBeLessThanOrEqual(1.5 * gossipRound);
    expect(p99).toBeLessThanOrEqual(2 * gossipRound);
  });
});
