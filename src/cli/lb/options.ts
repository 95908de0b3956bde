import { asOperatorError, OperatorError } from "../../base/errors.js";
import type { LbConfig } from "../../lb/config/config.js";
import { UsageError } from "../argv.js";
import { type Command, defineFlags, type ParsedArgs, type Terminal } from "../command.js";
import { getErrorHint } from "../rpc-options.js";

export const lbOptions = defineFlags({
  "-lb FILE":
    "The configuration of the load balancer, or an agent's file with the section load_balancer. Otherwise GOSSIPD_LB counts; status, diff and render then ask the agent for its own.",
});

export const balancerOptions = defineFlags({ "-balancer NAME": "Only the balancer of this name." });

export const noBalancerError = new OperatorError(
  "The agent has no load balancer. Give -lb FILE for one that it does not run.",
);

/** Returns the configuration path from `-lb` or GOSSIPD_LB, or undefined if neither is set. */
export function getLbConfigPath(args: ParsedArgs, { env }: Terminal): string | undefined {
  return args.string("lb") ?? (env.GOSSIPD_LB || undefined);
}

/**
 * Loads the load balancer configuration from `file` and applies `-balancer`. Throws `UsageError` if
 * no file is specified.
 */
export async function loadLbConfig(
  args: ParsedArgs,
  terminal: Terminal,
  file = getLbConfigPath(args, terminal),
): Promise<LbConfig> {
  if (file === undefined)
    throw new UsageError("Which load balancer? Give -lb FILE, or set GOSSIPD_LB.");
  const { readLbConfig } = await import("../../lb/config/config-file.js");
  const config = readLbConfig(file, (warning) => terminal.err(`${warning}\n`));
  const name = args.string("balancer");
  if (name === undefined) return config;
  const balancers = config.balancers.filter((balancer) => balancer.name === name);
  if (balancers.length > 0) return { ...config, balancers };
  const names = config.balancers.map((balancer) => balancer.name).join(", ");
  throw new OperatorError(`${file} has no balancer ${name}, but ${names}`);
}

/**
 * Wraps a command so that an `OperatorError` is printed to stderr, where it cannot corrupt piped
 * output, and results in the exit code `code`.
 */
export function withErrorExitCode(code: number, run: Command["run"]): Command["run"] {
  return async (args, terminal) => {
    try {
      return await run(args, terminal);
    } catch (error) {
      terminal.err(`${asOperatorError(error).message}\n${getErrorHint(error)}`);
      return code;
    }
  };
}
