import { parseArgs } from "node:util";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../test/support/harness/temp-dir.ts";
import { formatMarkdownTable } from "../markdown-table.ts";
import { formatNumber } from "../peers/tables.ts";
import { measureBurst } from "./burst.ts";
import { measureDeparted } from "./departed.ts";
import { measureOccasionalRuns } from "./occasional.ts";
import { measureQueue } from "./queue.ts";
import type { Row } from "./row.ts";
import { measureStart } from "./start.ts";

export const overheadUsage = `  overhead [--only occasional,start,queue,departed,burst]
      Measure an occasional handler, a start, a long queue, a leave beside departed members and a burst
      of events, beside Serf and minimal Node.js programs. Each takes up to about a minute. $GOSSIPD
      selects another installation.
`;

const scenarios = new Map<string, (directory: string) => Promise<readonly Row[]>>([
  ["occasional", measureOccasionalRuns],
  ["start", measureStart],
  ["queue", measureQueue],
  ["departed", measureDeparted],
  ["burst", measureBurst],
]);

const header = ["Measurement", "gossipd", "Serf", "Node.js", "÷ Serf", "÷ Node.js"];

export async function benchOverhead(args: readonly string[]): Promise<void> {
  const all = [...scenarios.keys()].join(",");
  const options = { only: { type: "string", default: all } } as const;
  const names = parseArgs({ args: [...args], options }).values.only.split(",");
  const selected = names.map((name) => {
    const scenario = scenarios.get(name);
    if (scenario === undefined) throw new Error(`--only: expected some of ${all}, got "${name}"`);
    return scenario;
  });
  exitOnSignals();
  // Loading extra certificates can double the start-up time of Node.js.
  delete process.env.NODE_EXTRA_CA_CERTS;
  const directory = createTempDir("overhead");
  process.on("exit", () => removeTempDir(directory));
  for (const scenario of selected) {
    const rows = await scenario(directory);
    process.stdout.write(`${formatMarkdownTable([header, ...rows.map(formatRow)])}\n`);
  }
}

function formatRow({ gossipd, node, serf, title }: Row): readonly string[] {
  const values = [gossipd, serf, node, serf && gossipd / serf, node && gossipd / node];
  return [title, ...values.map((value) => (value === undefined ? "–" : formatNumber(value)))];
}
