import { withErrorPrefixAsync } from "../../base/errors.ts";
import { formatDuration } from "../../base/time/duration.ts";
import { type Millis, seconds } from "../../base/units.ts";
import { type AgentHealthInput, evaluateAgentHealth } from "../../observe/health.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand } from "../command.ts";
import { defineFlagsWithRpc, withAgentConnection } from "../rpc-options.ts";

/**
 * Default timeout of the health check. It is short because Docker and Kubernetes kill a slow check,
 * and its output is then lost.
 */
const defaultTimeout: Millis = seconds(3);

export const healthCommand: CliCommand = {
  name: "health",
  usage: "[options]",
  description:
    "Checks the health of the local agent, for use in a Docker HEALTHCHECK or a Kubernetes probe. The agent is healthy if it responds to requests, it has joined the cluster (if join addresses are configured), and its application passes its readiness checks. Without a check, the result says nothing about the application. Network partitions and failures of other members do not affect the result. The exit code is 0 if the agent is healthy and 1 otherwise.",
  examples: {
    "Check liveness": "health",
    "Check readiness to receive traffic": "health -ready",
  },
  options: defineFlagsWithRpc({
    "-ready":
      "Also report the agent as unhealthy while it is draining or in maintenance. Use this flag for readiness probes.",
    "-timeout DURATION": `Maximum time to wait for the agent (default ${formatDuration(defaultTimeout)}).`,
  }),
  run: async (args, terminal) => {
    if (args.positionals.length > 0)
      throw new UsageError(
        "The health command takes no arguments. Use -rpc-addr to check another agent.",
      );
    const timeout = args.duration("timeout") ?? defaultTimeout;
    const fetchInput = (agent: RpcClient) =>
      withErrorPrefixAsync("Error querying agent", () => fetchHealthInput(agent));
    const input = await withAgentConnection(args, terminal, fetchInput, {
      connect: timeout,
      answer: timeout,
    });
    const { code, text } = evaluateAgentHealth(input, args.isEnabled("ready"));
    terminal.out(`${text}\n`);
    return code;
  },
};

async function fetchHealthInput(agent: RpcClient): Promise<AgentHealthInput> {
  const stats = await agent.stats();
  const name = stats.get("agent")?.get("name") ?? "";
  const state = stats.get("tags")?.get("state") ?? "";
  return { name, state, self: await agent.askIfSupported("self", {}) };
}
