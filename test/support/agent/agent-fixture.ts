import { test } from "vitest";
import { gossipPort } from "../harness/agent-process.ts";
import { freshIp } from "../harness/loopback.ts";
import { createTempDir, removeTempDir } from "../harness/temp-dir.ts";
import { eventually } from "../harness/waiting.ts";
import { Agent, type AgentOptions, runCli } from "./agents.ts";

export type StartAgent = (
  args?: readonly string[],
  overrides?: Partial<AgentOptions>,
) => Promise<Agent>;

/** Test fixture for real agent processes. These tests mostly wait, so many can run concurrently. */
export const agentTest = test.extend<{ start: StartAgent; directory: string }>({
  /**
   * Starts an agent that is stopped when the test ends. Depending on `directory` ensures that the
   * directory outlives the agent.
   */
  start: async ({ directory: _ }, use) => {
    const agents: Agent[] = [];
    await use(async (args = [], overrides = {}) => {
      const agent = await Agent.start({
        kind: "gossipd",
        name: "a",
        ip: freshIp(),
        args,
        ...overrides,
      });
      agents.push(agent);
      return agent;
    });
    await Promise.all(agents.map((agent) => agent.end()));
  },
  /** A temporary directory for the test's files. */
  // biome-ignore lint/correctness/noEmptyPattern: vitest requires a destructuring pattern here
  directory: async ({}, use) => {
    const directory = createTempDir();
    await use(directory);
    removeTempDir(directory);
  },
});

/** Runs an agent that is expected to exit on its own. */
export async function runAgentToExit(
  ...args: string[]
): Promise<{ code: number | null; lines: string[] }> {
  const ip = freshIp();
  const baseArgs = ["-node=a", `-bind=${ip}:${gossipPort}`, `-rpc-addr=${ip}:7373`];
  const { code, stdout } = await runCli("gossipd", ["agent", ...baseArgs, ...args]);
  return { code, lines: stdout.split("\n") };
}

/** Returns the agent's output lines with timestamps replaced by `TIME`. */
export function getOutputLines(agent: Agent): string[] {
  return agent.output.replaceAll(/\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d/g, "TIME").split("\n");
}

export async function waitForOutput(agent: Agent, text: string): Promise<void> {
  await eventually(`it prints ${text}`, () => agent.output.includes(text), {
    interval: 20,
    last: () => agent.output,
  });
}

/**
 * Joins two agents of which one has the local profile. That profile gives a join only one second,
 * which a busy machine can exceed, and an agent whose `-join` fails exits.
 */
export async function joinLocalAgents(agent: Agent, peer: Agent): Promise<void> {
  await eventually("the agents have joined", async () => {
    const { code } = await agent.cli(["join", peer.gossip]);
    return code === 0;
  });
}
