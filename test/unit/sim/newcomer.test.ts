import { expect, test } from "vitest";
import { ClusterSimulator } from "../../../src/sim/engine/cluster-simulator.ts";
import { allGossipExtensions } from "../../../src/swim/config.ts";

const clusterSize = 60;

/** Returns a cluster and a member that has just joined it, and is still gossiping the member list. */
function joinNewcomer(eagerGossip: boolean) {
  const world = new ClusterSimulator({ seed: 1, config: { compression: false } });
  world.populate(Array.from({ length: clusterSize }, (_, index) => `web${index}`));
  const gossipExtensions = { ...allGossipExtensions, eagerGossip };
  const newcomer = world.start(world.add("newcomer"), { config: { gossipExtensions } });
  newcomer.join([world.node(0)]);
  world.run(50);
  return { world, newcomer };
}

test.for([
  { eagerGossip: true, reached: clusterSize },
  { eagerGossip: false, reached: 0 },
])(
  "a new member's large event reaches $reached members within 300 ms if eagerGossip is $eagerGossip",
  ({ eagerGossip, reached }) => {
    const { world, newcomer } = joinNewcomer(eagerGossip);
    let deliveries = 0;
    world.observer = {
      onEvent: (process, { kind }) => {
        if (kind === "user" && process !== newcomer) deliveries += 1;
      },
    };
    newcomer.dispatch((now) => newcomer.serf.userEvent(now, "deploy", new Uint8Array(400), false));
    world.run(300);
    expect(deliveries).toBe(reached);
  },
);
