import { describe, expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { sampleSeeds } from "../../support/seeds.ts";

/**
 * Makes the nodes leave `stagger` ms apart. Returns how long each leave took and the warnings
 * logged.
 */
function leaveTogether(
  names: readonly string[],
  stagger: number,
  seed: number,
): { took: number[]; warnings: string[] } {
  const cluster = new SerfCluster({ seed });
  const nodes = cluster.addJoined(names);
  const took: number[] = [];
  const leave = (node: ClusterNode, index: number): void => {
    const start = cluster.now;
    node.serf.leave(start, () => {
      took[index] = cluster.now - start;
    });
    cluster.flush(node);
    cluster.run(stagger);
  };
  nodes.forEach(leave);
  cluster.run(seconds(10));
  return { took, warnings: nodes.flatMap(({ log }) => log.messagesAt("warn")) };
}

describe.for([0, 150, 400, 700, 1_000, 1_300])("members leaving %i ms apart", (stagger) => {
  test.for(sampleSeeds([1, 2, 3, 4, 5]))(
    "completes every leave within 3 s without a timeout (SEED=%i)",
    (seed) => {
      for (const names of [
        ["a", "b"],
        ["a", "b", "c"],
        ["a", "b", "c", "d", "e"],
      ]) {
        const { took, warnings } = leaveTogether(names, stagger, seed);
        expect(took).toHaveLength(names.length);
        // Two broadcasts of four gossip intervals each, plus one second of leavePropagateDelay.
        expect(Math.max(...took)).toBeLessThan(seconds(3));
        expect(warnings.filter((line) => line.includes("timeout"))).toEqual([]);
      }
    },
  );
});

describe("a hurried leave", () => {
  /** Returns how long the leave of one of three members takes. */
  function measureLeave(isHurried: boolean, queuedEvents: number): number {
    const cluster = new SerfCluster({ seed: 1 });
    const [node, ...peers] = cluster.addJoined(["a", "b", "c"]);
    cluster.run(seconds(10));
    const start = cluster.now;
    for (let index = 0; index < queuedEvents; index += 1)
      node.serf.userEvent(start, `event${index}`, new Uint8Array(400), false);
    let took = Number.NaN;
    node.serf.leave(start, () => (took = cluster.now - start), "restart", isHurried);
    cluster.flush(node);
    cluster.run(seconds(10));
    for (const { serf } of peers)
      expect(serf.members().find(({ name }) => name === "a").status).toBe("left");
    return took;
  }

  test("skips the last second if nothing is left to gossip", () => {
    expect(measureLeave(false, 0) - measureLeave(true, 0)).toBe(seconds(1));
  });

  test("keeps the last second if no peer has been told, because a join may be in flight", () => {
    const cluster = new SerfCluster({ seed: 1 });
    const [node] = cluster.addJoined(["a"]);
    node.serf.leave(cluster.now, () => {}, "restart", true);
    cluster.flush(node);
    cluster.run(900);
    expect(node.serf.state).toBe("leaving");
    cluster.run(seconds(1));
    expect(node.serf.state).toBe("left");
  });

  test("takes as long as any other if user events are still queued", () => {
    expect(measureLeave(true, 50)).toBe(measureLeave(false, 50));
  });
});
