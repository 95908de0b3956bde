import { OperatorError } from "../../base/errors.ts";
import { type Millis, seconds } from "../../base/units.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand } from "../command.ts";
import { escapeControlCharacters } from "../output.ts";
import { callAgent, rpcFlags } from "../rpc-options.ts";

/** A reload waits for a running reconciliation, and for the broadcast of changed tags. */
const reloadTimeout: Millis = seconds(60);

export const reloadCommand: CliCommand = {
  name: "reload",
  usage: "[options]",
  description:
    'Reloads the agent\'s configuration files, and returns once the changes are in effect. The command prints the warnings of "gossipd config check", and lists what it has not applied: changed keys that require a restart, and a keyring or tags file that differs from what the agent uses. Unlike SIGHUP, it does not affect the application of "gossipd run". If the configuration is invalid, the agent keeps the previous one and the exit code is 1.',
  examples: { "Apply changes to the local agent's configuration files": "reload" },
  options: rpcFlags,
  run: async (args, terminal) => {
    if (args.positionals.length > 0)
      throw new UsageError(
        "The reload command takes no arguments. Select the agent with -rpc-addr.",
      );
    const result = await callAgent(args, terminal, "Error reloading", (agent) =>
      agent.askIfSupported("reload", {}, reloadTimeout),
    );
    if (result === undefined) {
      throw new OperatorError(
        'The agent does not support this command, because it is Serf. Send it SIGHUP instead, which "gossipd run" also forwards to its application.',
      );
    }
    const { errors, isApplied, needsRestart, warnings } = result;
    for (const warning of warnings) terminal.err(`${escapeControlCharacters(warning)}\n`);
    if (needsRestart.length > 0)
      terminal.err(
        `Warning: restart the agent to apply the changes to ${needsRestart.join(", ")}.\n`,
      );
    if (errors.length > 0) {
      const outcome = isApplied
        ? "The other changes are in effect."
        : "The agent keeps its previous configuration.";
      throw new OperatorError(`Error reloading: ${errors.join("\n")}\n${outcome}`);
    }
    terminal.out("Configuration reloaded\n");
    return 0;
  },
};
