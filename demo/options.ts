import { parseArgs } from "node:util";
import { errorMessage, OperatorError } from "#base/errors.js";

/** The proxies that the demo supports. `auto` picks the first one that is installed. */
const proxyNames = ["auto", "haproxy", "nginx", "builtin"] as const;
export type ProxyName = (typeof proxyNames)[number];

export type DemoOptions = ReturnType<typeof parseOptions>;

export const helpText = `Usage: npm run demo -- [options]

  Three web nodes and a load balancer on loopback addresses, a gossipd agent beside each. The agent
  of the balancer runs a handler that writes the balancer's configuration whenever the cluster
  changes; a stream of requests shows what the users of the web nodes notice of it.

  Keys: a add a node, s stop one (it leaves first), k kill -9 one, r return a stopped one at another
  address, 1-9 choose which one, q quit.

Options:

  --script        Run a fixed sequence without keys: add, graceful stop, kill -9, return at another
                  address. The exit code is 1 if the balancer's view was wrong after it settled, or
                  a request failed that should not have. Also what happens without a terminal.
  --proxy NAME    haproxy, nginx, builtin or auto (the default): HAProxy if it is installed, else
                  nginx, else a small balancer of the demo's own.
  --agent PROGRAM For developers: run PROGRAM (HashiCorp's serf, say) in the place of gossipd.
  --help          Show this text.
`;

/** Parses the command line. Throws `OperatorError` for an unknown option or proxy. */
export function parseOptions(args: readonly string[]) {
  const values = parse(args);
  const proxy = proxyNames.find((name) => name === values.proxy);
  if (proxy !== undefined) return { ...values, proxy };
  throw new OperatorError(`--proxy ${values.proxy}: must be one of ${proxyNames.join(", ")}`);
}

function parse(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        help: { type: "boolean", short: "h", default: false },
        script: { type: "boolean", default: false },
        proxy: { type: "string", default: "auto" },
        agent: { type: "string" },
      },
    }).values;
  } catch (error) {
    throw new OperatorError(`${errorMessage(error)}\nSee npm run demo -- --help`);
  }
}
