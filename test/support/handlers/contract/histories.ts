/** Generates what happens to a cluster and to the agent that runs the handlers. */

import * as fc from "fast-check";
import type { Millis } from "../../../../src/base/units.ts";

/** What a new server takes over from the last one that has stopped. */
export type Reuse = "nothing" | "name" | "address" | "both";

/** `index` selects one of the servers to which the action can apply. Without any, nothing happens. */
export type Action =
  | { readonly kind: "start"; readonly reuse: Reuse }
  | { readonly kind: "scale-out"; readonly count: number }
  | { readonly kind: "start-invalid" }
  | { readonly kind: "leave" | "crash" | "drain" | "undrain"; readonly index: number }
  | { readonly kind: "retag" | "retag-invalid"; readonly index: number }
  | { readonly kind: "user-event"; readonly name: string }
  | { readonly kind: "toggle-outage" | "query" | "reload" }
  | { readonly kind: "restart"; readonly keepsState: boolean };

export type History = readonly (readonly [action: Action, pause: Millis])[];

function action(weight: number, kind: Action["kind"], fields = {}) {
  const arbitrary = fc.record({ kind: fc.constant(kind), ...fields }, { noNullPrototype: true });
  return { weight, arbitrary };
}

const index = fc.nat(4);

const commonActions = [
  action(8, "start", {
    reuse: fc.constantFrom("nothing", "nothing", "nothing", "name", "address", "both"),
  }),
  action(2, "leave", { index }),
  action(2, "crash", { index }),
  action(3, "drain", { index }),
  action(2, "undrain", { index }),
  action(4, "retag", { index }),
  action(3, "toggle-outage"),
  action(3, "user-event", { name: fc.constantFrom("notify", "fetch", "switch", "deploy") }),
  action(1, "query"),
  action(1, "reload"),
  action(1, "restart", { keepsState: fc.boolean() }),
];

/** The odd values keep the actions from coinciding with the end of a script or of a backoff. */
const pauses = fc.constantFrom(1, 1, 53, 407, 701, 1_503, 2_507, 6_001, 12_007, 40_003);

const shortPauses = fc.constantFrom(701, 1_503, 2_507, 4_003, 6_001);

/** Drains each of the first `count` servers and makes it ready again, seconds apart. */
function rollingRestartsOf(count: number): fc.Arbitrary<History> {
  const steps = Array.from({ length: count }, (_, index) => [
    fc.tuple(fc.constant<Action>({ kind: "drain", index }), shortPauses),
    fc.tuple(fc.constant<Action>({ kind: "undrain", index: 0 }), shortPauses),
  ]);
  return fc.tuple(...steps.flat());
}

export const rollingRestarts = fc.oneof(rollingRestartsOf(2), rollingRestartsOf(3));

const churnActions = fc.oneof(
  action(10, "drain", { index }),
  action(8, "undrain", { index }),
  action(1, "leave", { index }),
  action(1, "crash", { index }),
  action(2, "start", { reuse: fc.constantFrom("nothing", "name", "address", "both", "both") }),
);

/** Servers depart and return faster than a slow writer runs, so a small pool often loses its last one. */
export const churnHistories: fc.Arbitrary<History> = fc.array(
  fc.tuple(churnActions, fc.constantFrom(53, 407, 407, 701, 1_503)),
  { minLength: 8, maxLength: 20, size: "max" },
);

function historiesOf(actions: typeof commonActions): fc.Arbitrary<History> {
  const singleStep = fc.tuple(fc.tuple(fc.oneof(...actions), pauses));
  const steps = fc.oneof(
    { weight: 30, arbitrary: singleStep },
    { weight: 1, arbitrary: rollingRestarts },
  );
  return fc.array(steps, { maxLength: 22, size: "max" }).map((parts) => parts.flat());
}

export const histories = historiesOf(commonActions);

/** A restart can lose a departure or give one again, whatever the order of the handlers. */
export const historiesWithoutRestart = histories.map((history) =>
  history.filter(([{ kind }]) => kind !== "restart"),
);

/** Adds servers that make the script fail, and more joins at once than fit in a script's first batch. */
export const wholeListHistories = historiesOf([
  ...commonActions,
  action(2, "start-invalid"),
  action(1, "retag-invalid", { index }),
  action(1, "scale-out", { count: fc.constantFrom(2, 3, 5, 8, 70) }),
]);
