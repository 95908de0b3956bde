import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { hasFullLoopbackRange, requireLoopbackRange } from "../support/harness/loopback.ts";
import { withAgent } from "./live/agent.ts";
import { observeSurface } from "./live/observe.ts";
import { listManualFacts, pathsSubject } from "./manual.ts";
import { type Fact, findBrokenFacts, readSnapshot } from "./snapshot.ts";

const root = resolve(import.meta.dirname, "../..");

let observed: readonly Fact[];
let clusterStatus: string;

beforeAll(async () => {
  if (!(await hasFullLoopbackRange())) return;
  await withAgent(root, async (agent) => {
    observed = await observeSurface(agent);
    clusterStatus = (await agent.run(["lb", "status", "-all"], agent.clientEnv)).stdout;
  });
});

// A failure means that a change breaks users' programs. If users gain from the break, delete the entry
// from the snapshot, and add the upgrade step to the changelog.
test("the current build has everything in the previous release's snapshot", () => {
  requireLoopbackRange();
  const recorded = readSnapshot();
  const paths = recorded.filter(
    ([subject, path]) => subject === pathsSubject && existsSync(join(root, path)),
  );
  expect(findBrokenFacts(recorded, [...observed, ...listManualFacts(root), ...paths])).toEqual([]);
});

test("piped lb status -all prints only rows and summaries for a healthy cluster", () => {
  requireLoopbackRange();
  expect(clusterStatus).toMatch(
    /^(\S+ +\S+ +wants \w+ +serves \w+ +ok\n)+(\S+: agree, 1 of 1 on \w+\n)+$/,
  );
});
