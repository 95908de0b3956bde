import { existsSync } from "node:fs";
import { expect } from "vitest";
import { agentTest as test } from "../../support/agent/agent-fixture.ts";
import { requireLoopbackRange } from "../../support/harness/loopback.ts";

const seen: { directory: string; atTheEnd: Promise<boolean> }[] = [];

test("agentTest provides a temporary directory while the agent runs", async ({
  directory,
  start,
}) => {
  const agent = await start();
  seen.push({ directory, atTheEnd: agent.exited.then(() => existsSync(directory)) });
  expect(existsSync(directory)).toBe(true);
});

test("agentTest removes the temporary directory only after the agent has exited", async () => {
  requireLoopbackRange();
  expect(await Promise.all(seen.map(({ atTheEnd }) => atTheEnd))).toEqual([true]);
  expect(seen.map(({ directory }) => existsSync(directory))).toEqual([false]);
});
