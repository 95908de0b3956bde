import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { hasFullLoopbackRange, requireLoopbackRange } from "../support/harness/loopback.js";
import { withAgent } from "./live/agent.js";
import { observeSurface } from "./live/observe.js";

const root = resolve(import.meta.dirname, "../..");

let observed: readonly string[];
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
  const snapshot = readFileSync(join(root, "test/fixtures/baseline/surface.txt"), "utf8");
  const recorded = snapshot.trimEnd().split("\n");
  expect(recorded.filter((line) => !observed.includes(line))).toEqual([]);
});

test("piped lb status -all prints only rows and summaries for a healthy cluster", () => {
  requireLoopbackRange();
  expect(clusterStatus).toMatch(
    /^(\S+ +\S+ +wants \w+ +serves \w+ +ok\n)+(\S+: agree, 1 of 1 on \w+\n)+$/,
  );
});
