import { createUnknownSubcommandError, UsageError } from "../argv.js";
import type { Command, Subcommand } from "../command.js";
import { controlSubcommands } from "../lb/control-commands.js";
import { applyCommand, diffCommand, renderCommand } from "../lb/one-shot.js";
import { statusCommand } from "../lb/status.js";
import { watchCommand } from "../lb/watch.js";

const subcommands: readonly Subcommand[] = [
  { name: "apply", summary: "Sync the proxies with the member list once", command: applyCommand },
  { name: "diff", summary: "Show what a sync would change", command: diffCommand },
  { name: "render", summary: "Print the generated proxy config", command: renderCommand },
  {
    name: "status",
    summary: "Show the desired and live state of each balancer",
    command: statusCommand,
  },
  {
    name: "watch",
    summary: "Keep the proxies in sync alongside a running agent",
    command: watchCommand,
  },
  ...controlSubcommands,
];

export const lbCommand: Command = {
  name: "lb",
  usage: "COMMAND [options]",
  description:
    "Keep HAProxy, nginx or another proxy in sync with the cluster's members. An agent does this itself when its configuration has a load_balancer section. Use these commands to inspect and control balancers, or to run one outside the agent.",
  options: [],
  subcommands,
  run: async ({ positionals: [subcommand] }) => {
    if (subcommand === undefined) throw new UsageError("Specify a subcommand.");
    throw await createUnknownSubcommandError(lbCommand, subcommand);
  },
};
