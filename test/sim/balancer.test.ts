import { expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../src/base/random.js";
import { seconds } from "../../src/base/units.js";
import type { SimNode } from "../../src/sim/engine/cluster-simulator.js";
import { seeds } from "../support/seeds.js";
import { BalancerSimulation } from "./balancer-simulation.js";

/** Number of web servers that never fail, which keeps the panic threshold out of this test. */
const stableServers = 5;

/** Runs one random action and returns its description. */
function runRandomAction(sim: BalancerSimulation, random: SeededRandom): string {
  const { proxy, world } = sim;
  const node = world.node(1 + stableServers + randomIntBelow(random, 5)) as SimNode;
  const isUp = node.process?.up === true;
  const actions: readonly (readonly [string, () => void])[] = [
    [`start ${node.name}`, () => !isUp && sim.start(node)],
    [`start ${node.name}`, () => !isUp && sim.start(node)],
    [`leave ${node.name}`, () => isUp && sim.leave(node)],
    [`crash ${node.name}`, () => isUp && sim.crash(node)],
    [
      `${node.name} is replaced by a non-member`,
      () => {
        if (isUp) sim.crash(node);
        sim.addStranger(seconds(40));
      },
    ],
    ["restart of the agent", () => sim.restartBalancer()],
    ["restart of the proxy", () => proxy.restart(sim.text)],
    ["trouble", () => sim.injectTaskFaults(seconds(5))],
    ["a line", () => sim.edit("global", randomIntBelow(random, 2) === 0)],
    ["a bad line", () => sim.edit("bad", false)],
    ["a line that only the reload refuses", () => sim.edit("trap", false)],
  ];
  const [description, action] = actions[randomIntBelow(random, actions.length)] ?? [
    "nothing",
    () => {},
  ];
  action();
  return description;
}

test.for(seeds(6))(
  "routes only to ready members and preserves the operator's lines under random faults (SEED=%i)",
  (seed) => {
    const sim = new BalancerSimulation(seed, stableServers + 5);
    const { world } = sim;
    const random = new SeededRandom(seed);
    const actionLog: string[] = [];
    const runAndCheck = (duration: number): void => {
      for (const end = world.now + duration; world.now < end; ) {
        world.run(Math.min(250, end - world.now));
        expect(sim.violation, actionLog.slice(-12).join(", ")).toBeUndefined();
      }
    };
    runAndCheck(seconds(20));
    for (let step = 0; step < 60; step += 1) {
      actionLog.push(`${world.now}: ${runRandomAction(sim, random)}`);
      runAndCheck(randomIntBelow(random, seconds(8)));
    }
    runAndCheck(seconds(120));
    expect(sim.served).toEqual(sim.expectedIps);
    const { version } = sim.status;
    expect(sim.status).toMatchObject({ ok: true, applied: version });
  },
);
