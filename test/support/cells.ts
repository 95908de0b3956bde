import type { Kind } from "../../src/kit/agent-program.js";
import { patience, until } from "../../src/kit/waiting.js";
import { type Agent, type CliResult, runCli } from "./agents.js";

const kinds: readonly Kind[] = ["serf", "gossipd"];

/**
 * The timeout for a query whose answers are compared. A client prints its totals only when the timeout
 * expires, so tests run such queries at the same time with {@link Cells.query}.
 */
export const longQueryTimeout = "-timeout=10s";

/** What came of one command, asked by one program of one agent. */
export interface Cell {
  readonly client: Kind;
  readonly agent: Kind;
  readonly result: CliResult;
}

/** An agent of either kind, and the four ways in which a client of either kind can ask them. */
export class Cells {
  readonly #agents: ReadonlyMap<Kind, Agent>;
  /** Resolves when the agent has accepted the last query that was queued for it. */
  readonly #lastDispatch = new Map<Agent, Promise<unknown>>();

  constructor(agents: ReadonlyMap<Kind, Agent>) {
    this.#agents = agents;
  }

  /** Serf asking Serf comes first: it is the reference. */
  async atOnce(args: readonly string[]): Promise<Cell[]> {
    return await Promise.all(
      this.#pairs().map(async ({ client, agent }) => ({
        client,
        agent: agent.kind,
        result: await agent.cli(args, client),
      })),
    );
  }

  /** For commands that would be in each other's way. */
  async inTurn(args: readonly string[]): Promise<Cell[]> {
    const cells: Cell[] = [];
    for (const { client, agent } of this.#pairs()) {
      cells.push({ client, agent: agent.kind, result: await agent.cli(args, client) });
    }
    return cells;
  }

  /**
   * Runs a command that sends a query, in the order of {@link atOnce}. Concurrent calls wait for their
   * answers together, but each agent is given one query at a time: Serf can assign the same Lamport
   * time to two simultaneous queries, and then drops the replies to one of them.
   */
  async query(args: readonly string[]): Promise<Cell[]> {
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

  #pairs(): { client: Kind; agent: Agent }[] {
    return kinds.flatMap((client) =>
      [...this.#agents.values()].map((agent) => ({ client, agent })),
    );
  }
}

/** Starts a client, and resolves when the agent has received its query or the client has exited. */
async function dispatchQuery(
  client: Kind,
  agent: Agent,
  [command = "", ...args]: readonly string[],
): Promise<{ readonly finished: Promise<CliResult> }> {
  const logOffset = agent.output.length;
  let hasExited = false;
  const finished = runCli(client, [command, `-rpc-addr=${agent.rpc}`, ...args], {
    timeout: patience,
  }).finally(() => {
    hasExited = true;
  });
  await until(
    `${agent.name} receives the query`,
    () => hasExited || agent.output.includes("Requesting query send", logOffset),
    { every: 10 },
  );
  return { finished };
}

/**
 * What has to be the same of an output, whichever program asks whom: usage texts are in our own words, answers
 * come in the order of their arrival, and a time that was measured is another on every run.
 */
export function comparable({ code, stdout, stderr }: CliResult): object {
  const [before = ""] = stdout.split("Usage:", 1);
  const usage = before !== stdout;
  if (stdout.startsWith("{")) return { code, json: sorted(JSON.parse(stdout)) };
  const lines = before
    .trimEnd()
    .split("\n")
    .map((line) => line.trimEnd().replace(/\d+\.\d+ (ms|sec)/g, "N $1"));
  return {
    code,
    usage,
    first: lines[0],
    // Keys are listed in random order by Serf.
    last: lines.findLast((line) => !/\[\d+\/\d+\]$/.test(line)),
    lines: lines.toSorted(),
    complains: stderr !== "",
  };
}

function sorted(value: unknown): unknown {
  if (!Array.isArray(value)) {
    if (typeof value !== "object" || value === null) return value;
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, sorted(item)]));
  }
  return value
    .map(sorted)
    .toSorted((one, other) => (JSON.stringify(one) < JSON.stringify(other) ? -1 : 1));
}
