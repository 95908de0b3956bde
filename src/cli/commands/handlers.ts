import { type Millis, seconds } from "../../base/units.js";
import type { RunResult } from "../../observe/handler-run.js";
import type { Topics } from "../../observe/topics.js";
import { UsageError } from "../argv.js";
import type { Command, ParsedArgs } from "../command.js";
import {
  didLastRunSucceed,
  formatHandlerLog,
  formatHandlerStates,
  formatRerun,
} from "../handlers/format.js";
import { handlerTestCommand } from "../handlers/test.js";
import { createPrinter, formatOption } from "../output.js";
import { callAgent, defineClientFlags, rpcOptions } from "../rpc-options.js";

/** Default number of runs that `handlers log` shows. */
const defaultLimit = 50;

const unsuccessfulResults: readonly RunResult[] = ["failed", "timed out", "stopped", "interrupted"];

const logCommand: Command = {
  name: "handlers log",
  usage: "[options]",
  description:
    "Shows the runs of the agent's event handlers that are on record, oldest first: number, start, result, duration, whether it repeats another run, what it was for, and the script. The exit code is 0.",
  options: defineClientFlags({
    "-script COMMAND": "Only runs of this handler, spelt as in the configuration.",
    "-node NAME": { value: "member", help: "Only runs that told of this member." },
    "-failed": "Only runs that did not end well.",
    "-since DURATION": "Only runs that began in this time before now.",
    "-limit NUMBER": `At most the last so many. Default ${defaultLimit}; 0 is all on record.`,
    "-output": "Also what each script wrote, its end.",
    "-format FORMAT": formatOption,
  }),
  run: async (args, terminal) => {
    if (args.positionals.length > 0) throw new UsageError("handlers log takes flags only.");
    const print = createPrinter(args, terminal);
    const response = await callAgent(args, terminal, "Error asking for runs", (agent) =>
      agent.ask("handlers-log", parseLogFilter(args)),
    );
    print(response, () => formatHandlerLog(response.runs, args.isEnabled("output"), Date.now()));
    return 0;
  },
};

function parseLogFilter(args: ParsedArgs): Topics["handlers-log"]["ask"] {
  const [script, node, within] = [
    args.string("script"),
    args.string("node"),
    args.duration("since"),
  ];
  const limit = args.integer("limit") ?? defaultLimit;
  if (limit < 0) throw new UsageError("-limit must not be negative.");
  return {
    ...(script === undefined ? {} : { script }),
    ...(node === undefined ? {} : { node }),
    ...(within === undefined ? {} : { within }),
    ...(limit === 0 ? {} : { limit }),
    ...(args.isEnabled("failed") ? { results: unsuccessfulResults } : {}),
  };
}

const defaultWait: Millis = seconds(30);
const maxWait: Millis = seconds(60);

const rerunCommand: Command = {
  name: "handlers rerun",
  usage: "[options] [RUN|SCRIPT]",
  description:
    "Has the agent run a handler again for what it was run for, with the members as they are now: members that a join told of and that are not alive any more are left out, and those of a loss that are back. RUN is a number of handlers log; of SCRIPT the last run that failed is meant, or else the last; without either the last that failed at all. Payloads are remembered only while the agent runs, and a query cannot be answered twice. The exit code is 0 if it succeeded, 1 if it failed or there is nothing to run, and 2 if it had not ended in time.",
  options: defineClientFlags({
    "-wait DURATION": "How long to wait for its end, at most 60s. Default 30s.",
    "-format FORMAT": formatOption,
  }),
  run: async (args, terminal) => {
    const print = createPrinter(args, terminal);
    const wait = args.duration("wait") ?? defaultWait;
    if (wait < 0 || wait > maxWait) throw new UsageError("-wait is a time of up to 60s.");
    const response = await callAgent(args, terminal, "Error running a handler again", (agent) =>
      agent.ask("handlers-rerun", { ...parseRerunTarget(args), wait }, wait + seconds(10)),
    );
    print(response, () => formatRerun(response));
    if (response.run === null) return 2;
    return response.run.result === "ok" ? 0 : 1;
  },
};

function parseRerunTarget({ positionals: [target, ...extra] }: ParsedArgs): {
  id?: number;
  script?: string;
} {
  if (extra.length > 0) throw new UsageError("Give one run, or one script as a single argument.");
  if (target === undefined) return {};
  return /^\d+$/.test(target) ? { id: Number(target) } : { script: target };
}

export const handlersCommand: Command = {
  name: "handlers",
  usage: "[options] | COMMAND [options]",
  description:
    "Shows how each event handler of the agent fares: what it runs or waits for, how often it ran and failed, and whom it knows to be here. The exit code is 0 if the last run of each was well, and 1 if not.",
  options: [formatOption, ...rpcOptions],
  subcommands: [
    { name: "log", summary: "Show the runs on record", command: logCommand },
    { name: "rerun", summary: "Run a handler again", command: rerunCommand },
    { name: "test", summary: "Try a script out as a handler", command: handlerTestCommand },
  ],
  run: async (args, terminal) => {
    const [subcommand] = args.positionals;
    if (subcommand !== undefined) throw new UsageError(`There is no handlers ${subcommand}`);
    const print = createPrinter(args, terminal);
    const response = await callAgent(args, terminal, "Error asking for handlers", (agent) =>
      agent.ask("handlers", {}),
    );
    print(response, () => formatHandlerStates(response, Date.now()));
    return response.handlers.every(didLastRunSucceed) ? 0 : 1;
  },
};
