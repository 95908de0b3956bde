import { expect, test } from "vitest";
import { World } from "#sim/world.js";
import { seeds } from "../support/seeds.js";
import { History } from "./trial/history.js";
import { drawPlan } from "./trial/plan.js";
import { simulate } from "./trial/trial.js";

test("the trace digest depends on every byte, number and line, and on their order", () => {
  const digestOf = (fill: (history: History) => void): string => {
    const history = new History();
    fill(history);
    return history.digest;
  };
  const digests = [
    digestOf(() => {}),
    digestOf((history) => history.bytes(Uint8Array.of(1, 2))),
    digestOf((history) => history.bytes(Uint8Array.of(2, 1))),
    digestOf((history) => history.number(1)),
    digestOf((history) => history.number(1 + Number.EPSILON)),
    digestOf((history) => history.line(1, "a")),
    digestOf((history) => history.line(2, "a")),
    digestOf((history) => history.line(1, "b")),
  ];
  expect(new Set(digests).size).toBe(digests.length);
  expect(digests[1]).toMatch(/^[0-9a-f]{16}$/);
});

test("the trace retains only the most recent lines", () => {
  const history = new History(3);
  for (let line = 0; line < 100; line += 1) history.line(line * 1_000, `line ${line}`);
  expect(history.lines).toEqual(["97.000 line 97", "98.000 line 98", "99.000 line 99"]);
});

test.for(seeds(5))("the same seed produces the same trace digest (SEED=%i)", (seed) => {
  expect(simulate(drawPlan(seed)).digest).toBe(simulate(drawPlan(seed)).digest);
  expect(simulate(drawPlan(seed)).digest).not.toBe(simulate(drawPlan(seed + 1)).digest);
});

// The digest must be the same on every Node.js version, because it depends only on arithmetic.
test("the plans of 1,000 seeds have a fixed digest", () => {
  const history = new History();
  for (let seed = 0; seed < 1_000; seed += 1) history.line(0, JSON.stringify(drawPlan(seed)));
  expect(history.digest).toBe("b7e60485701217d2");
});

// Any change to the protocol's fault-free traffic changes this digest. Update it if the change is
// intended.
test("a fault-free minute of a five-node cluster has a fixed digest", () => {
  const history = new History();
  const world = new World({ seed: 7, history });
  for (let index = 0; index < 5; index += 1) {
    const process = world.start(world.add(`n${index + 1}`));
    const targets = [world.node(0).address];
    if (index > 0) process.dispatch((now) => process.serf.join(now, targets, true, () => {}));
  }
  world.run(60_000);
  expect(history.digest).toBe("9de0d795b5df9abe");
});
