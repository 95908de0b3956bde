import { sortedByKey } from "../../base/compare-texts.js";
import { withPrefixAsync } from "../../base/errors.js";
import type { Stats } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import type { Command, Terminal } from "../command.js";
import { eventInfo } from "../go-syntax.js";
import { escapeControls, formatOption, printer, toObject } from "../output.js";
import { askAgent, clientFlags, interrupted, rpcOptions, withAgent } from "../rpc-options.js";

export const infoCommand: Command = {
  name: "info",
  usage: "[options]",
  about: "Prints what the agent says about itself: counters, clocks, queues, tags and handlers.",
  options: [formatOption, ...rpcOptions],
  run: async (args, terminal) => {
    const stats = await askAgent(args, terminal, "Error querying agent", (agent) => agent.stats());
    const sections = new Map([...stats].map(([name, pairs]) => [name, toObject(pairs)]));
    const print = printer(args, terminal);
    print(toObject(sections), () => statsText(stats));
    return 0;
  },
};

function statsText(stats: Stats): string {
  let text = "";
  for (const [section, pairs] of sortedByKey(stats)) {
    text += `${escapeControls(section)}:\n`;
    for (const [key, value] of sortedByKey(pairs)) {
      text += `\t${escapeControls(key)} = ${escapeControls(value)}\n`;
    }
  }
  return text;
}

const ended = `
Remote side ended the monitor! This usually means that the
remote side has exited or crashed.
`;

export const monitorCommand: Command = {
  name: "monitor",
  usage: "[options]",
  about:
    "Prints the latest log lines of the agent, then follows its log and its events until it is interrupted. Lines below the level of the agent's own log can be seen as well.",
  options: clientFlags({
    "-log-level LEVEL": {
      value: ["trace", "debug", "info", "warn", "err"],
      help: "The least level to show: trace, debug, info (the default), warn or err.",
    },
  }),
  run: async (args, terminal) => {
    const level = args.text("log-level") ?? "INFO";
    return await withAgent(args, terminal, (agent) => follow(agent, level, terminal));
  },
};

async function follow(agent: RpcClient, level: string, terminal: Terminal): Promise<number> {
  const stopped = interrupted(terminal).then(() => 0);
  await withPrefixAsync("Error starting stream", () =>
    agent.stream("*", (event) => terminal.out(eventInfo(event))),
  );
  await withPrefixAsync("Error starting monitor", () =>
    agent.monitor(level, (line) => terminal.out(`${line}\n`)),
  );
  const code = await Promise.race([stopped, agent.closed.then(() => 1)]);
  if (code !== 0) terminal.out(ended);
  return code;
}
