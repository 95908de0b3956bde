import { type Millis, seconds } from "../../base/units.js";
import type { RunResult } from "../../observe/handler-run.js";
import type { Topics } from "../../observe/topics.js";
import { UsageError } from "../argv.js";
import type { Arguments, Command } from "../command.js";
import { handlerTestCommand } from "../handlers/test.js";
import { lastRunWasWell, logText, rerunText, stateText } from "../handlers/text.js";
import { formatOption, printer } from "../output.js";
import { askAgent, clientFlags, rpcOptions } from "../rpc-options.js";

/** Default number of runs that `handlers log` shows. */
const defaultLimit = 50;

const unwell: readonly RunResult[] = ["failed", "timed out", "stopped", "interrupted"];

const logCommand: Command = {
  name: "handlers log",
  usage: "[options]",
  about:
    "Shows the runs of the agent's event handlers that are on record, oldest first: number, start, result, duration, whether it repeats another run, what it was for, and the script. The exit code is 0.",
  options: clientFlags({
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
    const print = printer(args, terminal);
    const answer = await askAgent(args, terminal, "Error asking for runs", (agent) =>
      agent.ask("handlers-log", wanted(args)),
    );
    print(answer, () => logText(answer.runs, args.isOn("output"), Date.now()));
    return 0;
  },
};

function wanted(args: Arguments): Topics["handlers-log"]["ask"] {
  const [script, node, within] = [args.text("script"), args.text("node"), args.duration("since")];
  const limit = args.integer("limit") ?? defaultLimit;
  if (limit < 0) throw new UsageError("-limit must not be negative.");
  return {
    ...(script === undefined ? {} : { script }),
    ...(node === undefined ? {} : { node }),
    ...(within === undefined ? {} : { within }),
    ...(limit === 0 ? {} : { limit }),
    ...(args.isOn("failed") ? { results: unwell } : {}),
  };
}

const defaultWait: Millis = seconds(30);
const longestWait: Millis = seconds(60);

const rerunCommand: Command = {
  name: "handlers rerun",
  usage: "[options] [RUN|SCRIPT]",
  about:
    "Has the agent run a handler again for what it was run for, with the members as they are now: members that a join told of and that are not alive any more are left out, and those of a loss that are back. RUN is a number of handlers log; of SCRIPT the last run that failed is meant, or else the last; without either the last that failed at all. Payloads are remembered only while the agent runs, and a query cannot be answered twice. The exit code is 0 if it succeeded, 1 if it failed or there is nothing to run, and 2 if it had not ended in time.",
  options: clientFlags({
    "-wait DURATION": "How long to wait for its end, at most 60s. Default 30s.",
    "-format FORMAT": formatOption,
  }),
  run: async (args, terminal) => {
    const print = printer(args, terminal);
    const wait = args.duration("wait") ?? defaultWait;
    if (wait < 0 || wait > longestWait) throw new UsageError("-wait is a time of up to 60s.");
    const answer = await askAgent(args, terminal, "Error running a handler again", (agent) =>
      agent.ask("handlers-rerun", { ...meant(args), wait }, wait + seconds(10)),
    );
    print(answer, () => rerunText(answer));
    if (answer.run === null) return 2;
    return answer.run.result === "ok" ? 0 : 1;
  },
};

function meant({ positionals: [given, ...others] }: Arguments): { id?: number; script?: string } {
  if (others.length > 0) throw new UsageError("Give one run, or one script as a single argument.");
  if (given === undefined) return {};
  return /^\d+$/.test(given) ? { id: Number(given) } : { script: given };
}

export const handlersCommand: Command = {
  name: "handlers",
  usage: "[options] | COMMAND [options]",
  about:
    "Shows how each event handler of the agent fares: what it runs or waits for, how often it ran and failed, and whom it knows to be here. The exit code is 0 if the last run of each was well, and 1 if not.",
  options: [formatOption, ...rpcOptions],
  subcommands: [
    { name: "log", summary: "Show the runs on record", command: logCommand },
    { name: "rerun", summary: "Run a handler again", command: rerunCommand },
    { name: "test", summary: "Try a script out as a handler", command: handlerTestCommand },
  ],
  run: async (args, terminal) => {
    const [given] = args.positionals;
    if (given !== undefined) throw new UsageError(`There is no handlers ${given}`);
    const print = printer(args, terminal);
    const answer = await askAgent(args, terminal, "Error asking for handlers", (agent) =>
      agent.ask("handlers", {}),
    );
    print(answer, () => stateText(answer, Date.now()));
    return answer.handlers.every(lastRunWasWell) ? 0 : 1;
  },
};
