import { expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../src/base/random.js";
import { seconds } from "../../src/base/units.js";
import type { WorldNode } from "../../src/sim/engine/world.js";
import { seeds } from "../support/seeds.js";
import { BalancedWorld } from "./balanced-world.js";

/** Number of web servers that never fail, which keeps the panic threshold out of this test. */
const steady = 5;

/** Runs one random action and returns its description. */
function happen(balanced: BalancedWorld, random: SeededRandom): string {
  const { proxy, world } = balanced;
  const node = world.node(1 + steady + randomIntBelow(random, 5)) as WorldNode;
  const isUp = node.process?.up === true;
  const deeds: readonly (readonly [string, () => void])[] = [
    [`start ${node.name}`, () => !isUp && balanced.start(node)],
    [`start ${node.name}`, () => !isUp && balanced.start(node)],
    [`leave ${node.name}`, () => isUp && balanced.leave(node)],
    [`crash ${node.name}`, () => isUp && balanced.crash(node)],
    [
      `${node.name} gives way to a stranger`,
      () => {
        if (isUp) balanced.crash(node);
        balanced.addStranger(seconds(40));
      },
    ],
    ["restart of the agent", () => balanced.open()],
    ["restart of the proxy", () => proxy.restart(balanced.text)],
    ["trouble", () => balanced.trouble(seconds(5))],
    ["a line", () => balanced.edit("global", randomIntBelow(random, 2) === 0)],
    ["a bad line", () => balanced.edit("bad", false)],
    ["a line that only the reload refuses", () => balanced.edit("trap", false)],
  ];
  const [words, deed] = deeds[randomIntBelow(random, deeds.length)] ?? ["nothing", () => {}];
  deed();
  return words;
}

test.for(seeds(6))(
  "routes only to ready members and preserves the operator's lines under random faults (SEED=%i)",
  (seed) => {
    const balanced = new BalancedWorld(seed, steady + 5);
    const { world } = balanced;
    const random = new SeededRandom(seed);
    const told: string[] = [];
    const watch = (span: number): void => {
      for (const end = world.now + span; world.now < end; ) {
        world.run(Math.min(250, end - world.now));
        expect(balanced.fault, told.slice(-12).join(", ")).toBeUndefined();
      }
    };
    watch(seconds(20));
    for (let step = 0; step < 60; step += 1) {
      told.push(`${world.now}: ${happen(balanced, random)}`);
      watch(randomIntBelow(random, seconds(8)));
    }
    watch(seconds(120));
    expect(balanced.served).toEqual(balanced.rightful);
    const { version } = balanced.status;
    expect(balanced.status).toMatchObject({ ok: true, applied: version });
  },
);
