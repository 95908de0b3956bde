import { type Millis, seconds } from "../../base/units.ts";
import { finishedRunResults } from "../../observe/handler-run.ts";
import type { IntrospectionMethods } from "../../observe/introspection-methods.ts";
import { createUnknownSubcommandError, UsageError } from "../argv.ts";
import type { CliCommand, ParsedArgs } from "../command.ts";
import {
  formatHandlerLog,
  formatHandlerStates,
  formatRerunResult,
  isHandlerHealthy,
} from "../handlers/format.ts";
import { handlerTestCommand } from "../handlers/test-command.ts";
import { createResultPrinter, outputFormatFlag } from "../output.ts";
import { callAgent, defineFlagsWithRpc, rpcFlags } from "../rpc-options.ts";

/** Default number of runs that `handlers log` shows. */
const defaultLimit = 50;

const logCommand: CliCommand = {
  name: "handlers log",
  usage: "[options]",
  description:
    "Lists recent handler runs, oldest first. Each row shows the run ID, start time, result and duration, whether the run was a retry or a rerun, and the event and script. Failed runs do not affect the exit code.",
  examples: {
    "Show failed runs from the last hour, including their output":
      "handlers log -failed -since 1h -output",
  },
  options: defineFlagsWithRpc({
    "-script COMMAND":
      "Show only runs of this script. The command must be specified exactly as it appears in the configuration.",
    "-node NAME": { value: "member", help: "Show only runs whose event included this member." },
    "-failed": "Show only unsuccessful runs.",
    "-since DURATION": "Show only runs that started within this period, such as 10m.",
    "-limit NUMBER": `Maximum number of runs to show (default ${defaultLimit}; 0 shows all).`,
    "-output": "Include the last part of each run's output.",
    "-format FORMAT": outputFormatFlag,
  }),
  run: async (args, terminal) => {
    if (args.positionals.length > 0)
      throw new UsageError("The handlers log command takes no arguments.");
    const print = createResultPrinter(args, terminal);
    const response = await callAgent(args, terminal, "Error retrieving handler runs", (agent) =>
      agent.ask("handlers-log", parseLogFilter(args)),
    );
    print(response, () => formatHandlerLog(response.runs, args.isEnabled("output"), Date.now()));
    return 0;
  },
};

function parseLogFilter(args: ParsedArgs): IntrospectionMethods["handlers-log"]["ask"] {
  const limit = args.integer("limit") ?? defaultLimit;
  if (limit < 0) throw new UsageError("-limit must not be negative.");
  return {
    script: args.string("script"),
    node: args.string("node"),
    within: args.duration("since"),
    limit: limit === 0 ? undefined : limit,
    results: args.isEnabled("failed")
      ? finishedRunResults.filter((result) => result !== "ok")
      : undefined,
  };
}

const defaultWait: Millis = seconds(30);
const maxWait: Millis = seconds(60);

const rerunCommand: CliCommand = {
  name: "handlers rerun",
  usage: "[options] [RUN|SCRIPT]",
  description:
    "Repeats a handler run. RUN is a run ID from \"gossipd handlers log\". If you specify a SCRIPT instead, the command repeats that script's last failed run, or its most recent run if none have failed. If you specify neither, it repeats the last failed run of any handler. If a member's status has changed since the original event, that member is omitted from the rerun. Queries cannot be rerun, and user event payloads are lost when the agent restarts. The exit code is 0 if the run succeeds, 1 if it fails or there is nothing to rerun, and 2 if it is still running when the -wait time expires.",
  examples: {
    "Repeat the most recent failed run": "handlers rerun",
    "Repeat run 42": "handlers rerun 42",
  },
  options: defineFlagsWithRpc({
    "-wait DURATION": "Time to wait for the run to finish (default 30s, maximum 60s).",
    "-format FORMAT": outputFormatFlag,
  }),
  run: async (args, terminal) => {
    const print = createResultPrinter(args, terminal);
    const wait = args.duration("wait") ?? defaultWait;
    if (wait < 0 || wait > maxWait) throw new UsageError("-wait must be between 0s and 60s.");
    const response = await callAgent(args, terminal, "Error rerunning handler", (agent) =>
      agent.ask("handlers-rerun", { ...parseRerunTarget(args), wait }, wait + seconds(10)),
    );
    print(response, () => formatRerunResult(response));
    if (response.run === null) return 2;
    return response.run.result === "ok" ? 0 : 1;
  },
};

function parseRerunTarget({ positionals: [target, ...extra] }: ParsedArgs) {
  if (extra.length > 0)
    throw new UsageError(
      "Too many arguments. Specify a single run ID or script. If the script contains spaces, enclose it in quotes.",
    );
  if (target === undefined) return {};
  return /^\d+$/.test(target) ? { id: Number(target) } : { script: target };
}

export const handlersCommand: CliCommand = {
  name: "handlers",
  usage: "[options] | COMMAND [options]",
  description:
    "Shows the status of each event handler, including its current activity, its last run, its failure counts and any membership changes that it has missed. The exit code is 1 if any handler's last run failed or an earlier one is still being retried, and 0 otherwise.",
  examples: { "Show the status of each handler": "handlers" },
  options: [outputFormatFlag, ...rpcFlags],
  subcommands: [
    { name: "log", summary: "List recent handler runs", command: logCommand },
    { name: "rerun", summary: "Repeat a handler run", command: rerunCommand },
    {
      name: "test",
      summary: "Test a handler script without an agent",
      command: handlerTestCommand,
    },
  ],
  run: async (args, terminal) => {
    const [subcommand] = args.positionals;
    if (subcommand !== undefined)
      throw await createUnknownSubcommandError(handlersCommand, subcommand);
    const print = createResultPrinter(args, terminal);
    const response = await callAgent(args, terminal, "Error retrieving handlers", (agent) =>
      agent.ask("handlers", {}),
    );
    print(response, () => formatHandlerStates(response, Date.now()));
    return response.handlers.every(isHandlerHealthy) ? 0 : 1;
  },
};
