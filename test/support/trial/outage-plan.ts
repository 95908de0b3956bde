import { type RandomSource, randomIntBelow, SeededRandom } from "../../../src/base/random.ts";
import { type Millis, seconds } from "../../../src/base/units.ts";
import { serfDefaults } from "../../../src/serf/config.ts";
import { defaultNetworkConditions } from "../../../src/sim/engine/network.ts";
import type { Fault, TrialStep } from "./faults.ts";
import {
  drawFault,
  drawNode,
  pick,
  randomBool,
  splitNodes,
  type TrialPlan,
  withOperations,
} from "./plan.ts";

/** Time for the cluster to form before the first fault. */
const warmUpTime: Millis = seconds(15);

/** All faults begin within this time, so that they often overlap. */
const faultWindow: Millis = seconds(45);

const minFaultDuration: Millis = seconds(1);
const maxFaultDuration: Millis = seconds(120);

/** A fault up to this long ends while the failure detector is still deciding. */
const shortFaultDuration: Millis = seconds(10);

/**
 * Generates pauses, restarts, partitions and outages among agents with the default settings. The
 * plan is run with and without the extensions (see comparison.ts).
 */
export function generateOutagePlan(seed: number): TrialPlan {
  const random = new SeededRandom(seed, 0xc0a);
  const size = 3 + randomIntBelow(random, 5);
  const steps = Array.from({ length: 1 + randomIntBelow(random, 4) }, () =>
    drawStep(random, drawOutage(random, size)),
  );
  // One member always dies for good, so that there is a member to revive.
  const node = randomIntBelow(random, size);
  const hostEnds = randomBool(random, 0.5);
  steps.push(drawStep(random, { kind: "crash", node, hostEnds, disk: "kept", comeback: "never" }));
  const { coalescePeriod, eventBuffer, reconnectTimeout, tombstoneTimeout, userCoalescePeriod } =
    serfDefaults;
  return withOperations({
    seed,
    comparesExtensions: true,
    profile: "lan",
    encrypted: false,
    conditions: defaultNetworkConditions,
    settings: {
      coalescePeriod,
      eventBuffer,
      reconnectTimeout,
      tombstoneTimeout,
      userCoalescePeriod,
      refusals: true,
      isolation: true,
    },
    nodes: Array.from({ length: size }, () => drawNode(random, 0)),
    trouble: Math.max(...steps.map(({ end }) => end)),
    steps,
  });
}

function drawStep(random: RandomSource, fault: Fault): TrialStep {
  const begin = warmUpTime + randomIntBelow(random, faultWindow);
  const limit = randomBool(random, 0.3) ? shortFaultDuration : maxFaultDuration;
  const duration = minFaultDuration + randomIntBelow(random, limit - minFaultDuration);
  return { ...fault, begin, end: begin + duration };
}

function drawOutage(random: RandomSource, size: number): Fault {
  const kind = pick(random, ["pause", "crash", "leave", "partition", "link"] as const);
  if (kind !== "partition" && kind !== "link") return drawFault(random, kind, 0, size);
  const from = kind === "link" ? [randomIntBelow(random, size)] : splitNodes(random, size)[0];
  const to = [...Array(size).keys()].filter((node) => !from.includes(node));
  return { kind: "partition", period: 0, from, to, both: true };
}
