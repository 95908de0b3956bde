import { describe, expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import { encodePacketMessage } from "../../../src/wire/packet.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { seeds } from "../../support/seeds.ts";
import { type IsolationScenario, runIsolation } from "./isolation-scenario.ts";

interface Row extends Omit<IsolationScenario, "seed"> {
  readonly title: string;
  /** The number of seeds to run (default 6). */
  readonly runs?: number;
}

const scenarios: readonly Row[] = [
  // The in-flight probe fails after the host reconnects.
  { title: "a server for 0.5 s", isolated: "server", profile: "local", duration: 500 },
  // A push/pull that started during the isolation connects after the host reconnects.
  { title: "a server for 7 s", isolated: "server", profile: "local", duration: seconds(7) },
  // The isolated member has declared some or all of its peers dead.
  { title: "a server for 22 s", isolated: "server", profile: "lan", duration: seconds(22) },
  { title: "the balancer for 45 s", isolated: "balancer", profile: "local", duration: seconds(45) },
  {
    title: "a server for 7 s while another one crashes",
    isolated: "server",
    profile: "local",
    duration: seconds(7),
    crash: true,
  },
  {
    title: "the balancer for 45 s while a server crashes",
    isolated: "balancer",
    profile: "lan",
    duration: seconds(45),
    crash: true,
    probe: true,
  },
  // The balancer has cached failed service probes.
  {
    title: "the balancer for 30 s with links that recover one at a time",
    runs: 12,
    isolated: "balancer",
    profile: "local",
    duration: seconds(30),
    stagger: 100,
    probe: true,
  },
];

test.for(scenarios)(
  "no healthy server is suspected or drained after isolating $title",
  async (row) => {
    for (const seed of seeds(row.runs ?? 6)) {
      expect(await runIsolation({ ...row, seed }), `SEED=${seed}`).toEqual({
        accused: [],
        drained: [],
        convergedAfter: expect.any(Number),
      });
    }
  },
);

const options = { isolation: true, timing: timingProfiles.local };

describe.for(seeds(4))("isolation detection (SEED=%i)", (seed) => {
  test("the survivor of a two-node cluster detects the crash and accepts the restarted peer", () => {
    const cluster = new SerfCluster({ seed });
    const [a, b] = cluster.addJoined(["a", "b"], options) as [ClusterNode, ClusterNode];
    cluster.crash(b);
    expect(cluster.runUntil(() => a.view.b === "failed", seconds(6))).toBe(true);
    cluster.join(cluster.add("b", { ...options, host: 2 }), a);
    expect(cluster.runUntil(() => cluster.isConverged(), seconds(1))).toBe(true);
  });

  test("a suspicion that was refuted during the isolation does not expire after it", () => {
    const cluster = new SerfCluster({ seed });
    const nodes = cluster.addJoined(["a", "b", "c", "d", "e"], options);
    const [a, b] = nodes as [ClusterNode, ClusterNode];
    cluster.pause(b);
    expect(cluster.runUntil(() => a.serf.isSuspected("b"), seconds(10))).toBe(true);
    // Confirm at once, so that the timeout falls after the two seconds that reveal the isolation.
    for (const { address, name: from } of nodes.slice(2)) {
      const confirmation = { kind: "suspect", node: "b", incarnation: 1, from } as const;
      a.serf.receivePacket(cluster.now, address, encodePacketMessage(confirmation));
    }
    cluster.isolate(a);
    cluster.resume(b);
    cluster.run(seconds(6));
    cluster.heal(a);
    expect(cluster.runUntil(() => a.swimState("b") === "dead", seconds(30))).toBe(false);
    expect(cluster.isConverged()).toBe(true);
  });
});
