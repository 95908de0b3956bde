import { statSync } from "node:fs";
import { join } from "node:path";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { freshIp } from "../../test/support/harness/loopback.ts";
import { eventually } from "../../test/support/harness/waiting.ts";
import { BenchAgent } from "../peers/bench-agent.ts";

/** A lone agent whose first handler appends one byte to a file for each user event. */
export interface ScriptedAgent {
  readonly agent: BenchAgent;
  /** Sends `count` user events at once, and waits until that handler has run for all of them. */
  handleEvents(count: number): Promise<void>;
}

export async function startScriptedAgent(
  kind: AgentKind,
  directory: string,
  laterHandlers: readonly string[] = [],
): Promise<ScriptedAgent> {
  const ip = freshIp();
  const file = join(directory, ip);
  const args = [`user=echo >>${file}`, ...laterHandlers].map((spec) => `-event-handler=${spec}`);
  const agent = await BenchAgent.start({ kind, name: "subject", ip, args });
  const countRuns = (): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  const handleEvents = async (count: number): Promise<void> => {
    const expected = countRuns() + count;
    const send = () => agent.client.userEvent("deploy", Buffer.from("v1"), false);
    await Promise.all(Array.from({ length: count }, send));
    await eventually(`${kind} runs its handler`, () => countRuns() === expected, {
      timeout: 300_000,
      last: countRuns,
    });
  };
  return { agent, handleEvents };
}
