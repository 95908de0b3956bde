import { expect, onTestFinished, test, vi } from "vitest";
import { hours } from "../../../../src/base/units.ts";
import { Swim } from "../../../../src/swim/swim.ts";
import { SerfCluster } from "../../../support/cluster/serf-cluster.ts";
import { sampleSize } from "../../../support/seeds.ts";

/** Starts a cluster without the regular reconnect, and kills `n0`, which runs on host 1. */
function killFirst(size: number, seed = 1) {
  const cluster = new SerfCluster({ seed });
  const names = Array.from({ length: size }, (_, index) => `n${index}`);
  const [victim, observer] = cluster.addJoined(names, { reconnectInterval: hours(1) });
  cluster.kill(victim);
  return { cluster, observer };
}

function spyOnPings() {
  const spy = vi.spyOn(Swim.prototype, "pingOverTcp");
  onTestFinished(() => spy.mockRestore());
  return spy.mock.calls;
}

test.for([
  { size: 2, downtime: 2_000, within: 1_000 },
  { size: 3, downtime: 1_500, within: 1_000 },
  { size: 12, downtime: 1_500, within: 1_000 },
  { size: 3, downtime: 10_000, within: 4_000 },
])(
  "a cluster of $size finds a seedless member that was down for $downtime ms within $within ms",
  ({ size, downtime, within }) => {
    for (let seed = 1; seed <= sampleSize(3); seed += 1) {
      const { cluster, observer } = killFirst(size, seed);
      cluster.run(downtime);
      expect(observer.view.n0).toBe("failed");
      cluster.add("n0", { host: 1 });
      expect(cluster.runUntil(() => cluster.isConverged(), within)).toBe(true);
    }
  },
);

test("only a few members of a large cluster look for a crashed one, and only for two minutes", () => {
  const pings = spyOnPings();
  const { cluster } = killFirst(40);
  const deadline = cluster.now + 122_000;
  cluster.run(170_000);
  expect(pings.length).toBeGreaterThan(20);
  expect(pings.length).toBeLessThan(250);
  expect(pings.filter(([at]) => at > deadline)).toEqual([]);
});

test("does not join a node of another cluster that takes over the address", () => {
  const { cluster } = killFirst(3);
  cluster.run(3_000);
  const stranger = cluster.add("stranger", { host: 1 });
  cluster.run(30_000);
  expect(stranger.view).toEqual({ stranger: "alive" });
});

test.for(["force-leave", "join at the same address"])("stops after a %s", (what) => {
  const { cluster, observer } = killFirst(3);
  cluster.run(2_000);
  if (what === "force-leave") observer.serf.forceLeave(cluster.now, "n0", false, () => {});
  else cluster.join(cluster.add("new", { host: 1 }), observer);
  cluster.run(1_000);
  const pings = spyOnPings();
  cluster.run(10_000);
  expect(pings).toEqual([]);
});
