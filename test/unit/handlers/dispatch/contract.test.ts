import fc from "fast-check";
import { expect, test } from "vitest";
import { checkRepeats } from "../../../support/handlers/contract/rules.js";
import { setups } from "../../../support/handlers/contract/setups.js";
import { isSameHost } from "../../../support/handlers/contract/trace.js";
import { histories, World } from "../../../support/handlers/contract/world.js";

/* Checks the contract in docs/reference/handlers.md after every step of generated histories. */

const numRuns = Number(process.env.HISTORIES ?? 500);

const pool = {
  hasPool: true,
  writer: "edit",
  reload: "inline",
  takes: 10,
  trouble: "none",
  before: [],
  after: [],
  messages: [],
};

const slowly = (...steps) => steps.map((step) => [step.split(" "), 20_003]);

/** Situations that the generators rarely reach. */
const examples = [
  [{ ...pool, after: ["join-notifier"] }, slowly("start", "toggleOutage", "start")],
  [{ ...pool, trouble: "fails-last", isProxyLocal: true }, slowly("toggleOutage", "start")],
  [{ ...pool, trouble: "fails-last" }, slowly("start", "toggleOutage", "stop 0 drain", "ask")],
  [
    { ...pool, trouble: "fails-last" },
    slowly("start", "toggleOutage", "stop 0 leave", "start name"),
  ],
  [
    { ...pool, writer: "dispatch", trouble: "fails-first" },
    slowly("start", "toggleOutage", "stop 0 leave", "start address", "stop 0 leave", "start name"),
  ],
];

/** Whether the set-up has met one of the limits that the guide states, so that its list may be wrong. */
function hasMetLimit({ hasLostState, setup, traces }: World): boolean {
  const { reload, trouble, writer } = setup;
  const runs = traces.flatMap((trace) => trace.runs);
  const hasReuse = traces.some(({ servers }) => [...servers.values()].some((it) => it.isReused));
  const skipsWork = trouble === "fails-first" || trouble === "reload-fails";
  const edits = runs.filter(({ name }) => name === "add" || name === "remove");
  const lastReload = runs.findLast(({ name }) => name === "reload");
  const isUndoSkipped = edits.some(
    ({ isRetry, lines, type }, index) =>
      type === "join" &&
      isRetry &&
      !(edits[index - 1].isUndo && `${edits[index - 1].lines}` === `${lines}`),
  );
  // A script that deletes old lines by address does so only if the superseding join succeeds.
  const hasLostSuccessor = traces.some(({ runs: own, servers }) =>
    [...servers.values()].some(({ departure, line, successor }) => {
      const cleansUp = ({ at, isOk, lines, name }) =>
        isOk &&
        at >= departure &&
        ["add", "remove", "update"].includes(name) &&
        lines.some((it) => isSameHost(it, line));
      return successor?.departure !== undefined && !own.some(cleansUp);
    }),
  );
  return (
    // A restart repeats the joins, which only a regenerated list survives.
    (traces.length > 1 && writer !== "regenerate") ||
    hasLostState ||
    // A join supersedes a departure that has had no effect, and an appending script keeps its line.
    (writer === "append" && trouble === "fails-first" && hasReuse) ||
    (writer !== "regenerate" && trouble === "fails-first" && hasLostSuccessor) ||
    // A notifier that is the first join script has its failures undone, and the joins retried.
    (reload === "separate" && setup.hasPool && setup.before.includes("join-notifier")) ||
    (skipsWork && (reload === "background" || !setup.hasPool)) ||
    (reload === "separate" && (trouble === "fails-first" || setup.takes > 10_000)) ||
    // A join waits for the retries of a departure of its name or address, but later handlers do not.
    (reload === "separate" && setup.retries && !setup.hasPool && trouble !== "none") ||
    // A repeat that fails is only logged, even if it is the reload that an earlier handler needs.
    (setup.hasPool && lastReload?.isOk === false && !lastReload.origin.again) ||
    (writer === "append" && isUndoSkipped)
  );
}

test("scripts get what the contract promises, and end with the right list if they do under Serf", {
  timeout: 0,
}, async () => {
  let comparisons = 0;
  const property = fc.asyncProperty(setups, histories, async (setup, history) => {
    const world = new World(setup);
    await world.play(history);
    const { agent, serf, site, trace, violations } = world;
    const expected = world.listAlive();
    expect([...violations, ...checkRepeats(trace)]).toEqual([]);
    expect(trace.messages).toEqual([]);
    if (hasMetLimit(world)) return;
    if (setup.hasPool || `${serf.site.loaded}` === `${expected}`) {
      expect(site.loaded).toEqual(expected);
      comparisons += 1;
    }
    expect(site.rendered ?? expected).toEqual(expected);
    expect(agent.pool?.readProgress().isApplied ?? true).toBe(true);
  });
  await fc.assert(property, { numRuns, examples });
  expect(comparisons).toBeGreaterThan(numRuns / 4);
});
