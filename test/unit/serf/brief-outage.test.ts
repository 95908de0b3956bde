import { expect, test } from "vitest";
import { SerfCluster } from "../../support/cluster/serf-cluster.ts";

test.for([3, 4])(
  "an event and a tag change that are sent into a 100 ms outage reach all %i members",
  (size) => {
    for (let seed = 1; seed <= 10; seed += 1) {
      const cluster = new SerfCluster({ seed });
      const nodes = cluster.addJoined(["a", "b", "c", "d"].slice(0, size));
      cluster.loss = 1;
      nodes[0].serf.userEvent(cluster.now, "deploy", new Uint8Array(), false);
      nodes[0].serf.setTags(cluster.now, new Map([["role", "web"]]), () => {});
      cluster.run(100);
      cluster.loss = 0;
      cluster.run(1_000);
      for (const { serf, userEvents } of nodes)
        expect([userEvents, serf.member("a")?.tags.get("role")]).toEqual([["deploy"], "web"]);
    }
  },
);

test.for([2, 3])("%i members reconnect soon after an outage in which all have failed", (size) => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const cluster = new SerfCluster({ seed });
    const options = { isolation: true, reconnectInterval: 3_600_000 };
    const nodes = cluster.addJoined(["a", "b", "c"].slice(0, size), options);
    const countAlive = () =>
      nodes.map(({ serf }) => serf.members().filter(({ status }) => status === "alive").length);
    cluster.partition(...nodes.map((node) => [node]));
    expect(cluster.runUntil(() => countAlive().every((count) => count === 1), 60_000)).toBe(true);
    // Outlast the neighbours' first attempts to restore their connections.
    cluster.run(15_000);
    cluster.healPartition();
    cluster.run(8_000);
    expect(countAlive()).toEqual(nodes.map(() => size));
  }
});
