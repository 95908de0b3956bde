import type { AgentKind } from "../harness/agent-process.ts";
import { defaultWaitTimeout, eventually } from "../harness/waiting.ts";
import { type Agent, type CliResult, runCli } from "./agents.ts";

const kinds: readonly AgentKind[] = ["serf", "gossipd"];

/**
 * Timeout for queries whose responses are compared. A client prints its totals only when the
 * timeout expires, so tests run these queries concurrently with {@link ClientMatrix.query}.
 */
export const longQueryTimeout = "-timeout=10s";

/** The result of one command for one client/agent combination. */
export interface MatrixResult {
  readonly client: AgentKind;
  readonly agent: AgentKind;
  readonly result: CliResult;
}

/** Runs a command for all four combinations of Serf or gossipd client and Serf or gossipd agent. */
export class ClientMatrix {
  readonly #agents: ReadonlyMap<AgentKind, Agent>;
  /** Resolves when the agent has accepted the last query that was queued for it. */
  readonly #lastDispatch = new Map<Agent, Promise<unknown>>();

  constructor(agents: ReadonlyMap<AgentKind, Agent>) {
    this.#agents = agents;
  }

  /**
   * Runs all combinations concurrently. The first result is the reference (Serf client, Serf
   * agent).
   */
  async runConcurrently(args: readonly string[]): Promise<MatrixResult[]> {
    return await Promise.all(
      this.#pairs().map(async ({ client, agent }) => ({
        client,
        agent: agent.kind,
        result: await agent.cli(args, client),
      })),
    );
  }

  /** Runs the combinations one at a time, for commands that would interfere with each other. */
  async runSequentially(args: readonly string[]): Promise<MatrixResult[]> {
    const results: MatrixResult[] = [];
    for (const { client, agent } of this.#pairs()) {
      results.push({ client, agent: agent.kind, result: await agent.cli(args, client) });
    }
    return results;
  }

  /**
   * Runs a command that sends a query and returns the results in the same order as {@link
   * runConcurrently}. Concurrent calls wait for their responses in parallel, but queries are
   * dispatched to each agent one at a time. Serf can assign the same Lamport time to two
   * simultaneous queries, and then drops the responses to one of them.
   */
  async query(args: readonly string[]): Promise<MatrixResult[]> {
    return await Promise.all(
      this.#pairs().map(async ({ client, agent }) => {
        const previous = this.#lastDispatch.get(agent) ?? Promise.resolve();
        const dispatch = previous.then(() => dispatchQuery(client, agent, args));
        this.#lastDispatch.set(agent, dispatch);
        const { finished } = await dispatch;
        return { client, agent: agent.kind, result: await finished };
      }),
    );
  }

  #pairs(): { client: AgentKind; agent: Agent }[] {
    return kinds.flatMap((client) =>
      [...this.#agents.values()].map((agent) => ({ client, agent })),
    );
  }
}

/** Starts a client, and resolves when the agent has received its query or the client has exited. */
async function dispatchQuery(
  client: AgentKind,
  agent: Agent,
  [command = "", ...args]: readonly string[],
): Promise<{ readonly finished: Promise<CliResult> }> {
  const logOffset = agent.output.length;
  let hasExited = false;
  const finished = runCli(client, [command, `-rpc-addr=${agent.rpc}`, ...args], {
    timeout: defaultWaitTimeout,
  }).finally(() => {
    hasExited = true;
  });
  await eventually(
    `${agent.name} receives the query`,
    () => hasExited || agent.output.includes("Requesting query send", logOffset),
    { interval: 10 },
  );
  return { finished };
}

/**
 * Normalises CLI output so that Serf and gossipd can be compared. Strips the usage text (gossipd
 * has its own wording), sorts the lines (responses arrive in any order) and masks measured
 * durations.
 */
export function normalizeCliOutput({ code, stdout, stderr }: CliResult): object {
  const [before = ""] = stdout.split("Usage:", 1);
  const usage = before !== stdout;
  if (stdout.startsWith("{")) return { code, json: deepSort(JSON.parse(stdout)) };
  const lines = before
    .trimEnd()
    .split("\n")
    .map((line) => line.trimEnd().replace(/\d+\.\d+ (ms|sec)/g, "N $1"));
  return {
    code,
    usage,
    first: lines[0],
    // Serf lists keys in random order.
    last: lines.findLast((line) => !/\[\d+\/\d+\]$/.test(line)),
    lines: lines.toSorted(),
    complains: stderr !== "",
  };
}

function deepSort(value: unknown): unknown {
  if (!Array.isArray(value)) {
    if (typeof value !== "object" || value === null) return value;
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, deepSort(item)]));
  }
  return value.map(deepSort).toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
}
