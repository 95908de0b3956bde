import { parseArgs } from "node:util";
import { getErrorMessage, OperatorError } from "../src/base/errors.ts";

/** The proxies that the demo supports. `auto` picks the first one that is installed. */
const proxyNames = ["auto", "haproxy", "nginx", "builtin"] as const;
export type ProxyName = (typeof proxyNames)[number];

/** How the proxy is kept in sync: by a shell handler, or by the agent's built-in load balancer. */
const modeNames = ["handler", "lb"] as const;
export type DemoMode = (typeof modeNames)[number];

export type DemoOptions = ReturnType<typeof parseOptions>;

export const helpText = `Usage: npm run demo -- [options]

  Runs three web servers and a proxy on loopback addresses, each with a gossipd agent. The proxy's
  agent updates the proxy whenever the cluster changes, while clients send requests through it and
  count the failures.

  Keys: a adds a node, s stops one gracefully, k kills one with SIGKILL, r restarts a stopped node
  at a new address, 1-9 select a node, q quits.

Options:

  --script         Run a fixed sequence (add, stop, kill -9, restart) instead of reading keys. This
                   is the default without a terminal. Exits with 1 if the proxy does not converge or
                   a request fails unexpectedly.
  --mode MODE      How the proxy is updated: "handler" runs a shell event handler, and "lb" uses the
                   agent's built-in load balancer (-lb). By default, a scripted run shows both in
                   turn and an interactive run uses "handler".
  --proxy NAME     Proxy to run: haproxy, nginx, builtin (a minimal proxy in Node.js) or auto, which
                   picks the first of these that is available (default auto).
  --agent PROGRAM  Run PROGRAM, such as serf, instead of gossipd. Implies --mode handler.
  --help           Show this help.
`;

/** Parses the command line. Throws `OperatorError` for an unknown option, proxy or mode. */
export function parseOptions(args: readonly string[]) {
  const values = parse(args);
  const proxy = parseChoice("proxy", values.proxy, proxyNames);
  const mode = values.mode === undefined ? undefined : parseChoice("mode", values.mode, modeNames);
  if (mode === "lb" && values.agent !== undefined) {
    throw new OperatorError("--mode lb needs gossipd and cannot be combined with --agent");
  }
  return { ...values, proxy, mode };
}

/** Returns the modes to run, in order. */
export function selectModes(
  { agent, mode }: DemoOptions,
  isScripted: boolean,
): readonly DemoMode[] {
  if (mode !== undefined) return [mode];
  if (agent !== undefined) return ["handler"];
  return isScripted ? modeNames : ["handler"];
}

function parseChoice<Choice extends string>(
  option: string,
  value: string,
  choices: readonly Choice[],
): Choice {
  const choice = choices.find((name) => name === value);
  if (choice !== undefined) return choice;
  throw new OperatorError(`--${option} ${value}: must be one of ${choices.join(", ")}`);
}

function parse(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        help: { type: "boolean", short: "h", default: false },
        script: { type: "boolean", default: false },
        proxy: { type: "string", default: "auto" },
        mode: { type: "string" },
        agent: { type: "string" },
      },
    }).values;
  } catch (error) {
    throw new OperatorError(`${getErrorMessage(error)}\nRun npm run demo -- --help for usage.`);
  }
}
