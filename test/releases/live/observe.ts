import type { RunningAgent } from "./agent.js";
import { exitCodeLines, flagLines, infoLines, poolVersionLines, settingLines } from "./cli.js";
import { handlerLines } from "./handlers.js";
import { httpLines } from "./http.js";
import { rpcLines } from "./rpc.js";

/** Lists the public interfaces of a running agent and its CLI, one fact per line, sorted. */
export async function observeSurface(agent: RunningAgent): Promise<readonly string[]> {
  const parts = [
    await flagLines(agent),
    await settingLines(agent),
    await exitCodeLines(agent),
    await poolVersionLines(agent),
    await infoLines(agent),
    await rpcLines(agent),
    await httpLines(agent),
    await handlerLines(agent),
  ];
  return [...new Set(parts.flat())].sort();
}
