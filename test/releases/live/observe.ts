import type { Fact } from "../snapshot.js";
import type { RunningAgent } from "./agent.js";
import { observeExitCodes, observeFlags, observeJsonOutput, observeSettings } from "./cli.js";
import { observeHandlers } from "./handlers.js";
import { observeHttpApi, observeMetrics } from "./http.js";
import { observeRpc } from "./rpc.js";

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
