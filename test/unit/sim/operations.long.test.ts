// Each invariant of the operations is checked against a member that violates it.
import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { Serf } from "../../../src/serf/serf.ts";
import { seeds } from "../../support/seeds.ts";
import { generateOutagePlan } from "../../support/trial/outage-plan.ts";
import { generatePlan } from "../../support/trial/plan.ts";
import { runTrial } from "../../support/trial/trial.ts";

const node = {
  startAt: 0,
  snapshot: false,
  rejoins: false,
  introduced: true,
  seedless: true,
  rate: 1,
  offset: 0,
};

/** Returns a plan for four agents that were joined by hand. */
function createPlan(seed, operations, steps = []) {
  const nodes = [0, 500, 1_000, 1_500].map((startAt) => ({ ...node, startAt }));
  return { ...generateOutagePlan(seed), nodes, steps, trouble: seconds(30), operations };
}

const retirement = (prune) => [{ kind: "retire", target: 1, delay: seconds(60), prune }];
const partition = { kind: "long-partition", nodes: [0] };
const scaleIn = { kind: "scale-in", count: 30 };

class IgnoringForceLeave extends Serf {
  override forceLeave(_now, _node, _prune, done) {
    done();
  }
}

class ReconnectingRarely extends Serf {
  constructor(config, host) {
    super({ ...config, reconnectInterval: 20 * config.reconnectInterval }, host);
  }
}

test.for(seeds(6))("retired members stay out and do not delay healing (SEED=%i)", (seed) => {
  for (const operations of [retirement(false), retirement(true), [scaleIn, partition]]) {
    expect(runTrial(createPlan(seed, operations)).failure).toBeUndefined();
  }
});

test.for([
  [
    "a search that outlasts force-leave",
    IgnoringForceLeave,
    retirement(false),
    /was found in the cluster of/,
  ],
  ["a member that is not pruned", IgnoringForceLeave, retirement(true), /has not pruned/],
  ["a partition that heals late", ReconnectingRarely, [partition], /have not met/],
])("reports %s", ([, Mutant, operations, message]) => {
  const { failure } = runTrial(createPlan(1, operations), (...args) => new Mutant(...args));
  expect(failure?.message).toMatch(message);
});

test.for([true, false])(
  "an agent without seeds returns after SIGTERM only if it asks for it (requestsReconnect: %s)",
  (requestsReconnect) => {
    const restart = { kind: "leave", leaveKind: "restart", node: 1, comeback: "same" };
    const plan = createPlan(1, [], [{ ...restart, begin: seconds(15), end: seconds(25) }]);
    const settings = requestsReconnect ? plan.settings : { ...plan.settings, requestsReconnect };
    const outcome = runTrial({ ...plan, settings });
    expect(outcome).toMatchObject({ failure: undefined, neededOperator: !requestsReconnect });
  },
);

test.for([
  ["generatePlan", generatePlan],
  ["generateOutagePlan", generateOutagePlan],
])("%s generates every operation, and restarts without seeds", ([, generate]) => {
  const plans = Array.from({ length: 60 }, (_, index) => generate(index + 1));
  const kinds = plans.flatMap(({ operations = [] }) => operations.map(({ kind }) => kind));
  expect(new Set(kinds)).toEqual(new Set(["scale-in", "long-partition", "retire"]));
  const restarted = plans.flatMap(({ nodes, steps }) =>
    steps
      .filter(({ comeback, leaveKind }) => leaveKind === "restart" && comeback === "same")
      .map((step) => nodes[step.node]),
  );
  expect(restarted).toContainEqual(expect.objectContaining({ seedless: true, snapshot: false }));
});
