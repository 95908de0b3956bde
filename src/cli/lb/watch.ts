import { OperatorError } from "../../base/errors.js";
import { seconds } from "../../base/units.js";
import type { Arguments, Command, Terminal } from "../command.js";
import { clientFlags, connectAgent } from "../rpc-options.js";
import { type LogLevel, lineLog, logLevels, openBalancer, processClock } from "./host.js";
import { lbConfig, lbOptions, orTrouble } from "./options.js";
import { Sidecar } from "./sidecar.js";

const defaultPoll = seconds(1);

/** How long a start waits for a watch or a pass that is just ending. */
const startLimit = seconds(10);

export const watchCommand: Command = {
  name: "lb watch",
  usage: "[options]",
  about:
    "Keeps the proxies in step with the members that an agent knows, until it is interrupted or terminated; the proxies go on as they are then. The agent may be one of Serf's: this needs nothing but its RPC. While the agent is away all servers stay and it is sought again. Its tag balancer tells the cluster that it may ask here whether a node is drained.",
  options: [
    ...lbOptions,
    ...clientFlags({
      "-poll DURATION":
        "How often the members are read even without an event, 1s by default: agents tell of changes up to 3s late.",
      "-log-level LEVEL": {
        value: logLevels,
        help: "The least level of the log on stdout: trace, debug, info (the default), warn or err.",
      },
    }),
  ],
  run: orTrouble(1, watch),
};

async function watch(args: Arguments, terminal: Terminal): Promise<number> {
  const config = await lbConfig(args, terminal);
  const log = lineLog(levelOf(args), (line) => terminal.out(line));
  const poll = args.duration("poll") ?? defaultPoll;
  if (poll < 50) throw new OperatorError("-poll must be 50ms or more");
  terminal.outliveReaders();
  const stopped = new Promise<void>((resolve) => {
    terminal.onInterrupt(resolve);
    terminal.onTerminate(resolve);
  });
  // A balancer claims nothing before the sidecar has shown it the members.
  const claim = (text: string): void => void sidecar.claim(text);
  const balancer = await openBalancer(config, log, "keep", startLimit, { claim });
  const connect = () => connectAgent(args, terminal);
  const sidecar = new Sidecar({ ...config, ...processClock, balancer, connect, log, poll });
  try {
    await sidecar.run(stopped);
  } finally {
    await balancer.stop();
  }
  return 0;
}

function levelOf(args: Arguments): LogLevel {
  const given = args.text("log-level") ?? "info";
  const level = logLevels.find((one) => one === given.toLowerCase());
  if (level === undefined) throw new OperatorError(`Unknown log level: ${given}`);
  return level;
}
