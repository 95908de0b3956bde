import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { ClusterSimulator } from "../../../src/sim/engine/cluster-simulator.ts";

const emptyPayload = new Uint8Array(0);

// With Serf's limits of three packets per 200 ms and a 512-event buffer, one in forty of these
// events would still be missing.
test("delivers 300 events per second to every member within two seconds", () => {
  const [size, perSecond, duration] = [20, 300, 3];
  const world = new ClusterSimulator({ seed: 1 });
  const processes = world.populate(Array.from({ length: size }, (_, index) => `n${index}`));
  const received = new Map(processes.map(({ name }) => [name, new Set<string>()]));
  world.observer = {
    onEvent: ({ name }, event) => {
      if (event.kind === "user") received.get(name)?.add(event.name);
    },
  };
  world.run(seconds(1));
  const [sender] = processes;
  for (let number = 0; number < perSecond * duration; number += 1) {
    world.at(world.now + seconds(number / perSecond), () => {
      if (sender === undefined) return;
      sender.dispatch((now) => sender.serf.userEvent(now, `e${number}`, emptyPayload, false));
    });
  }
  world.run(seconds(duration + 2));
  const expected = size * perSecond * duration;
  const arrived = [...received.values()].reduce((sum, events) => sum + events.size, 0);
  // Gossip is probabilistic, so a few deliveries have to wait for a push/pull.
  expect(expected - arrived).toBeLessThan(expected / 1_000);
});
