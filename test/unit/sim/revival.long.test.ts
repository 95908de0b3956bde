import { expect, test } from "vitest";
import { type Millis, seconds } from "../../../src/base/units.ts";
import { ClusterSimulator, type SimNodeConfig } from "../../../src/sim/engine/cluster-simulator.ts";
import { serfLikeOptions } from "../../support/cluster/serf-like.ts";

const seeds = [1, 2, 3, 4, 5];

/** The join of such a member is not coalesced, so even a brief revival causes an event. */
const ready: SimNodeConfig = { tags: new Map([["state", "ready"]]) };

/** Pauses `idle`, and then freezes the host of `web` for `downtime`. Records later joins of `web`. */
function failDuringPause(seed: number, downtime: Millis, peerConfig: SimNodeConfig = {}) {
  const world = new ClusterSimulator({ seed, config: { isolation: true } });
  const [lb, other, idle, web] = [
    world.add("lb"),
    world.add("other"),
    world.add("idle"),
    world.add("web"),
  ];
  world.start(lb, { config: peerConfig });
  world.start(other, { config: peerConfig }).join([lb]);
  world.start(idle).join([lb]);
  world.start(web, { config: ready }).join([lb]);
  world.run(seconds(10));
  world.pause(idle);
  world.run(seconds(30));
  world.crash(web, "kept", true);
  world.run(downtime);
  const joinedAt: string[] = [];
  world.observer = {
    onEvent: (viewer, event) => {
      if (event.kind !== "member-join" || viewer.name === "web") return;
      if (event.members.some(({ name }) => name === "web")) joinedAt.push(viewer.name);
    },
  };
  return { world, lb, idle, web, joinedAt };
}

// SWIM has reaped the member after 400 s, but Serf still lists it as failed.
test.for([60, 400])(
  "a stale member's join does not revive a member that died %i s ago",
  (downtime) => {
    for (const seed of seeds) {
      const { idle, joinedAt, lb, world } = failDuringPause(seed, seconds(downtime));
      world.resume(idle);
      idle.process?.join([lb]);
      world.run(seconds(40));
      expect(joinedAt, `seed ${seed}`).toEqual([]);
      expect(lb.process?.serf.member("idle")?.status, `seed ${seed}`).toBe("alive");
    }
  },
);

test("a resumed member does not revive a dead one on peers that do not verify rejoins", () => {
  for (const seed of seeds) {
    const { idle, joinedAt, world } = failDuringPause(seed, seconds(60), serfLikeOptions);
    world.resume(idle);
    world.run(seconds(40));
    expect(joinedAt, `seed ${seed}`).toEqual([]);
  }
});

test.for([60, 400])("a member that restarts after %i s rejoins within 100 ms", (downtime) => {
  for (const seed of seeds) {
    const { joinedAt, lb, web, world } = failDuringPause(seed, seconds(downtime));
    world.start(web, { config: ready, elsewhere: seed % 2 === 0 }).join([lb]);
    world.run(100);
    expect(joinedAt.toSorted(), `seed ${seed}`).toEqual(["lb", "other"]);
  }
});
