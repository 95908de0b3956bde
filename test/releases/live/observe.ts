import type { Fact } from "../snapshot.ts";
import type { RunningAgent } from "./agent.ts";
import { observeExitCodes, observeFlags, observeJsonOutput, observeSettings } from "./cli.ts";
import { observeHandlers } from "./handlers.ts";
import { observeHttpApi, observeMetrics } from "./http.ts";
import { observeRpc } from "./rpc.ts";

/** Lists the public interfaces of a running agent and its CLI. */
export async function observeSurface(agent: RunningAgent): Promise<Fact[]> {
  return [
    ...(await observeFlags(agent)),
    ...(await observeSettings(agent)),
    ...(await observeExitCodes(agent)),
    ...(await observeJsonOutput(agent)),
    ...(await observeRpc(agent)),
    ...(await observeHttpApi(agent)),
    ...(await observeMetrics(agent)),
    ...(await observeHandlers(agent)),
  ];
}
