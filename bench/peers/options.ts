import { parseArgs } from "node:util";

export interface PeersOptions {
  /** Names of the scenarios to run, or undefined for all. */
  readonly only: readonly string[] | undefined;
  /** Cluster sizes, in ascending order. */
  readonly agents: readonly number[];
  /** Number of rounds per implementation. */
  readonly rounds: number;
  /** File to write the raw samples to. */
  readonly json: string | undefined;
  readonly markdown: boolean;
}

export const peersUsage = `  peers [--only NAME,...] [--agents 10,50] [--rounds 2] [--json FILE] [--markdown]
      Run the same scenarios against Serf and gossipd, and compare the results.
`;

/** Limited by the number of host addresses in one loopback subnet. */
const maxAgents = 250;

/** Parses the command line and throws on invalid input. `names` lists the valid scenarios. */
export function parsePeersOptions(args: readonly string[], names: readonly string[]): PeersOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      agents: { type: "string", default: "10,50" },
      rounds: { type: "string", default: "2" },
      json: { type: "string" },
      markdown: { type: "boolean", default: false },
    },
  });
  const only = values.only?.split(",");
  const unknown = only?.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`${unknown} is not one of ${names.join(", ")}`);
  const agents = values.agents.split(",").map((text) => parseInteger("agents", text, 2, maxAgents));
  return {
    only,
    agents: agents.sort((a, b) => a - b),
    rounds: parseInteger("rounds", values.rounds, 1, 1_000),
    json: values.json,
    markdown: values.markdown,
  };
}

export function parseInteger(name: string, text: string, min: number, max: number): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && value >= min && value <= max) return value;
  throw new Error(`--${name}: "${text}" is not a whole number from ${min} to ${max}`);
}
