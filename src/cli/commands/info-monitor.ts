import { withErrorPrefixAsync } from "../../base/errors.ts";
import { sortEntriesByKey } from "../../base/text/compare-strings.ts";
import type { RpcStats } from "../../rpc/api.ts";
import type { RpcClient } from "../../rpc/client.ts";
import type { CliCommand, Terminal } from "../command.ts";
import { formatMonitorEvent } from "../go-syntax.ts";
import {
  createResultPrinter,
  escapeControlCharacters,
  outputFormatFlag,
  toSortedObject,
} from "../output.ts";
import {
  callAgent,
  defineFlagsWithRpc,
  rpcFlags,
  waitForInterrupt,
  withAgentConnection,
} from "../rpc-options.ts";

export const infoCommand: CliCommand = {
  name: "info",
  usage: "[options]",
  description:
    "Prints the agent's statistics: member counts, Lamport clocks, queue lengths, tags and event handlers.",
  examples: { "Print the agent's statistics as JSON": "info -format json" },
  options: [outputFormatFlag, ...rpcFlags],
  run: async (args, terminal) => {
    const stats = await callAgent(args, terminal, "Error querying agent", (agent) => agent.stats());
    const sections = new Map([...stats].map(([name, pairs]) => [name, toSortedObject(pairs)]));
    const print = createResultPrinter(args, terminal);
    print(toSortedObject(sections), () => formatStats(stats));
    return 0;
  },
};

function formatStats(stats: RpcStats): string {
  let text = "";
  for (const [section, pairs] of sortEntriesByKey(stats)) {
    text += `${escapeControlCharacters(section)}:\n`;
    for (const [key, value] of sortEntriesByKey(pairs)) {
      text += `\t${escapeControlCharacters(key)} = ${escapeControlCharacters(value)}\n`;
    }
  }
  return text;
}

const remoteClosedMessage = `
Remote side ended the monitor! This usually means that the
remote side has exited or crashed.
`;

export const monitorCommand: CliCommand = {
  name: "monitor",
  usage: "[options]",
  description:
    "Prints the agent's recent log lines, then streams its log and events until interrupted. You can request a more verbose log level than the one that the agent is configured with.",
  examples: { "Stream the agent's log, including debug messages": "monitor -log-level debug" },
  options: defineFlagsWithRpc({
    "-log-level LEVEL": {
      value: ["trace", "debug", "info", "warn", "err"],
      help: "Minimum log level: trace, debug, info (default), warn or err.",
    },
  }),
  run: async (args, terminal) => {
    const level = args.string("log-level") ?? "INFO";
    return await withAgentConnection(args, terminal, (agent) =>
      streamLogsAndEvents(agent, level, terminal),
    );
  },
};

async function streamLogsAndEvents(
  agent: RpcClient,
  level: string,
  terminal: Terminal,
): Promise<number> {
  const stopped = waitForInterrupt(terminal).then(() => 0);
  await withErrorPrefixAsync("Error starting stream", () =>
    agent.stream("*", (event) => terminal.out(formatMonitorEvent(event))),
  );
  await withErrorPrefixAsync("Error starting monitor", () =>
    agent.monitor(level, (line) => terminal.out(`${line}\n`)),
  );
  const code = await Promise.race([stopped, agent.closed.then(() => 1)]);
  if (code !== 0) terminal.out(remoteClosedMessage);
  return code;
}
