import { createUnknownSubcommandError, UsageError } from "../argv.js";
import type { Command, Subcommand } from "../command.js";
import { controlSubcommands } from "../lb/control-commands.js";
import { applyCommand, diffCommand, renderCommand } from "../lb/one-shot.js";
import { statusCommand } from "../lb/status.js";
import { watchCommand } from "../lb/watch.js";

const subcommands: readonly Subcommand[] = [
  { name: "apply", summary: "Bring proxies in step with the members once", command: applyCommand },
  { name: "diff", summary: "Show what a pass would change", command: diffCommand },
  { name: "render", summary: "Print what the proxy's file should hold", command: renderCommand },
  { name: "status", summary: "Show what is wanted and what is served", command: statusCommand },
  { name: "watch", summary: "Keep proxies in step, beside any agent", command: watchCommand },
  ...controlSubcommands,
];

export const lbCommand: Command = {
  name: "lb",
  usage: "COMMAND [options]",
  description:
    "Keeps load balancers in step with the members of the cluster. An agent does that by itself with the section load_balancer in its configuration; these commands do it beside an agent, and show and steer what is done.",
  options: [],
  subcommands,
  run: async ({ positionals: [subcommand] }) => {
    if (subcommand === undefined) throw new UsageError("Say what to do.");
    throw await createUnknownSubcommandError(lbCommand, subcommand);
  },
};
