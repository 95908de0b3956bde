import { formatDuration } from "../../base/duration.js";
import { withPrefixAsync } from "../../base/errors.js";
import { type Millis, seconds } from "../../base/units.js";
import { evaluateHealth, type HealthInput } from "../../observe/health.js";
import type { RpcClient } from "../../rpc/client.js";
import { UsageError } from "../argv.js";
import type { Command } from "../command.js";
import { defineClientFlags, withAgent } from "../rpc-options.js";

/** Kept short because Docker and Kubernetes kill a slow health check, which loses its output. */
const defaultTimeout: Millis = seconds(3);

export const healthCommand: Command = {
  name: "health",
  usage: "[options]",
  description:
    "Says in one line whether the local agent is well, for a container's HEALTHCHECK and for probes: it answers, it has joined a member if it was told whom to join, and its tag state is not 'starting', so that the application which it runs has passed its checks. The exit code is 0 if so, otherwise 1. That members fail or that nobody is heard any more is no fault of this one: it stays healthy.",
  options: defineClientFlags({
    "-ready":
      "Not while it is 'draining' or in 'maint' either: for a readiness probe, which decides about traffic.",
    "-timeout DURATION": `How long the agent may take for an answer. Default ${formatDuration(defaultTimeout)}.`,
  }),
  run: async (args, terminal) => {
    if (args.positionals.length > 0) throw new UsageError("Only the local agent can be asked.");
    const timeout = args.duration("timeout") ?? defaultTimeout;
    const fetchFacts = (agent: RpcClient) =>
      withPrefixAsync("Error querying agent", () => fetchHealthFacts(agent));
    const facts = await withAgent(args, terminal, fetchFacts, {
      connect: timeout,
      answer: timeout,
    });
    const { code, text } = evaluateHealth(facts, args.isEnabled("ready"));
    terminal.out(`${text}\n`);
    return code;
  },
};

async function fetchHealthFacts(agent: RpcClient): Promise<HealthInput> {
  const stats = await agent.stats();
  const name = stats.get("agent")?.get("name") ?? "";
  const state = stats.get("tags")?.get("state") ?? "";
  return { name, state, self: await agent.askIfSupported("self", {}) };
}
