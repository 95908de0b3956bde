import { createUnknownSubcommandError, UsageError } from "../argv.ts";
import type { CliCommand, Subcommand } from "../command.ts";
import { lbControlSubcommands } from "../lb/control-commands.ts";
import { lbApplyCommand, lbDiffCommand, lbRenderCommand } from "../lb/one-shot.ts";
import { lbStatusCommand } from "../lb/status.ts";
import { lbWatchCommand } from "../lb/watch.ts";

const subcommands: readonly Subcommand[] = [
  { name: "apply", summary: "Sync the proxies with the member list once", command: lbApplyCommand },
  { name: "diff", summary: "Show what a sync would change", command: lbDiffCommand },
  { name: "render", summary: "Print the generated proxy config", command: lbRenderCommand },
  {
    name: "status",
    summary: "Show the desired and live state of each balancer",
    command: lbStatusCommand,
  },
  {
    name: "watch",
    summary: "Keep the proxies in sync alongside a running agent",
    command: lbWatchCommand,
  },
  ...lbControlSubcommands,
];

export const lbCommand: CliCommand = {
  name: "lb",
  usage: "COMMAND [options]",
  description:
    'Inspects and controls the balancers that keep HAProxy, nginx or another proxy in sync with the cluster. Balancers normally run inside an agent that has -handler-pool, -lb or a load_balancer configuration. Use "gossipd lb watch" or "gossipd lb apply" to run them outside the agent.',
  examples: {
    "Show the status of the local agent's load balancers": "lb status",
    "Preview the changes that a configuration would make": "lb diff -lb lb.json",
  },
  options: [],
  subcommands,
  run: async ({ positionals: [subcommand] }) => {
    if (subcommand === undefined) throw new UsageError("Specify a subcommand.");
    throw await createUnknownSubcommandError(lbCommand, subcommand);
  },
};
