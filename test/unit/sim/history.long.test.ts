import { expect, test } from "vitest";
import { ClusterSimulator } from "../../../src/sim/engine/cluster-simulator.ts";
import { seeds } from "../../support/seeds.ts";
import { generatePlan } from "../../support/trial/plan.ts";
import { Trace } from "../../support/trial/trace.ts";
import { runTrial } from "../../support/trial/trial.ts";

test("the trace digest depends on every byte, number and line, and on their order", () => {
  const computeDigest = (fill: (history: Trace) => void): string => {
    const history = new Trace();
    fill(history);
    return history.digest;
  };
  const digests = [
    computeDigest(() => {}),
    computeDigest((history) => history.bytes(Uint8Array.of(1, 2))),
    computeDigest((history) => history.bytes(Uint8Array.of(2, 1))),
    computeDigest((history) => history.number(1)),
    computeDigest((history) => history.number(1 + Number.EPSILON)),
    computeDigest((history) => history.line(1, "a")),
    computeDigest((history) => history.line(2, "a")),
    computeDigest((history) => history.line(1, "b")),
  ];
  expect(new Set(digests).size).toBe(digests.length);
  expect(digests[1]).toMatch(/^[0-9a-f]{16}$/);
});

test("the trace retains only the most recent lines", () => {
  const history = new Trace(3);
  for (let line = 0; line < 100; line += 1) history.line(line * 1_000, `line ${line}`);
  expect(history.lines).toEqual(["97.000 line 97", "98.000 line 98", "99.000 line 99"]);
});

test.for(seeds(5))("the same seed produces the same trace digest (SEED=%i)", (seed) => {
  expect(runTrial(generatePlan(seed)).digest).toBe(runTrial(generatePlan(seed)).digest);
  expect(runTrial(generatePlan(seed)).digest).not.toBe(runTrial(generatePlan(seed + 1)).digest);
});

// The digest must be the same on every Node.js version, because it depends only on arithmetic.
test("the fault plans generated from 1,000 random seeds match the recorded digest", () => {
  const history = new Trace();
  for (let seed = 0; seed < 1_000; seed += 1) history.line(0, JSON.stringify(generatePlan(seed)));
  expect(history.digest).toBe("6c7182937ff93dfb");
});

// Any change to the protocol's fault-free traffic changes this digest. Update it if the change is
// intended.
test("the trace of a five-node cluster running for one minute without faults matches the recorded digest", () => {
  const history = new Trace();
  const world = new ClusterSimulator({ seed: 7, history });
  for (let index = 0; index < 5; index += 1) {
    const process = world.start(world.add(`n${index + 1}`));
    const targets = [world.node(0).address];
    if (index > 0) process.dispatch((now) => process.serf.join(now, targets, true, () => {}));
  }
  world.run(60_000);
  expect(history.digest).toBe("5fa42be297650408");
});
