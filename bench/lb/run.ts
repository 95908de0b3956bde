import { cpus } from "node:os";
import { parseArgs } from "node:util";
import { timeUntil } from "#harness/waiting.js";
import { LoadGenerator } from "#traffic/load-client.js";
import { formatLoadReport } from "#traffic/load-recorder.js";
import { Testbed, type TestbedOptions } from "#traffic/testbed.js";
import { formatNumber } from "../peers/tables.js";
import { reactions } from "./reactions.js";

export const lbUsage = `       npm run bench -- lb [--rounds N] [--only NAME,...] [--markdown]
       npm run bench -- lb --reactions [--rounds N] [--markdown]
`;

/** The ways of managing HAProxy that are compared. */
const candidates: Readonly<Record<string, TestbedOptions>> = {
  "gossipd, socket": { integration: "built-in" },
  "gossipd, reload": {
    integration: "built-in",
    balancer: { mode: "reload", governor: { reload_gap: "0s" } },
  },
  "Serf, lb watch": { integration: "sidecar" },
  "Serf, haproxy.sh": { integration: "handlers" },
  "Serf, classic": { integration: "classic" },
};

const base = "Serf, classic";

const metrics = {
  join: "join to first request on the new one, ms",
  leave: "leave to last request on it, ms",
  crash: "kill -9 of both to out of service, ms",
  lost: "requests lost by that",
} as const;

type Metric = keyof typeof metrics;
type Samples = Record<Metric, number[]>;

/** Total requests per second. This limits the resolution of the measurements. */
const rate = 300;

/**
 * Measures how quickly an HAProxy under load reflects membership changes, with the built-in
 * balancer and with handler scripts.
 */
export async function benchLb(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "10" },
      only: { type: "string", default: Object.keys(candidates).join(";") },
      markdown: { type: "boolean", default: false },
      reactions: { type: "boolean", default: false },
    },
  });
  if (values.reactions) {
    const lines = await measureReactions(Number(values.rounds));
    process.stdout.write(values.markdown ? formatMarkdown(lines) : formatPlain(lines));
    return;
  }
  const names = Object.keys(candidates).filter((name) => values.only.split(";").includes(name));
  const samples = new Map<string, Samples>();
  for (const name of names) {
    samples.set(
      name,
      await measure(name, candidates[name] as TestbedOptions, Number(values.rounds)),
    );
  }
  const [processor] = cpus();
  process.stdout.write(
    `\nNode.js ${process.version}, ${cpus().length} x ${processor?.model ?? "?"}, ${rate} requests/s, ` +
      `${values.rounds} rounds; p50 / p99 / most\n\n`,
  );
  const lines = buildTable(names, samples);
  process.stdout.write(values.markdown ? formatMarkdown(lines) : formatPlain(lines));
}

async function measureReactions(rounds: number): Promise<string[][]> {
  const lines = [["milliseconds", "p50", "max"]];
  for (const [title, run] of Object.entries(reactions)) {
    const samples: number[] = [];
    while (samples.length < rounds) samples.push(await run());
    lines.push([title, formatNumber(quantile(samples, 0.5)), formatNumber(quantile(samples, 1))]);
  }
  return lines;
}

async function measure(name: string, options: TestbedOptions, rounds: number): Promise<Samples> {
  const samples: Samples = { join: [], leave: [], crash: [], lost: [] };
  const testbed = await Testbed.start(options);
  try {
    for (const webName of ["web1", "web2"]) await testbed.add(webName);
    await testbed.waitForSync();
    for (let round = 1; round <= rounds; round += 1) {
      const load = LoadGenerator.start({
        target: testbed.haproxy.target,
        clients: { fresh: 10, kept: 20, post: 10 },
        rate,
      });
      try {
        samples.join.push(await measureJoin(testbed, load, `leaves${round}`));
        samples.leave.push(await measureLeave(testbed, load, `leaves${round}`));
        samples.join.push(await measureJoin(testbed, load, `dies${round}`));
        const before = load.lost;
        samples.crash.push(await measureCrash(testbed, `dies${round}`));
        await load.waitForRequests(2 * rate);
        samples.lost.push(load.lost - before);
      } finally {
        const report = await load.stop();
        process.stderr.write(`${name}, round ${round}: ${formatLoadReport(report)}\n`);
      }
    }
  } finally {
    await testbed.stop();
  }
  return samples;
}

/**
 * Measures the time from a running agent's join request to the first response from its web server.
 */
async function measureJoin(testbed: Testbed, load: LoadGenerator, name: string): Promise<number> {
  const node = await testbed.add(name, { joins: false });
  const startedAt = performance.now();
  await node.agent.join(testbed.balancer.gossip);
  await timeUntil(`${name} has a request`, () => load.responseCount(name) > 0, { interval: 2 });
  const first = load.firstResponseAt(name, 0) ?? Number.NaN;
  await testbed.waitForSync();
  await load.waitForRequests(rate / 2);
  return first - startedAt;
}

/**
 * Measures the time from the leave signal to the last request that reached the web server, which
 * keeps running.
 */
async function measureLeave(testbed: Testbed, load: LoadGenerator, name: string): Promise<number> {
  const node = testbed.node(name);
  testbed.nodes.delete(name);
  const startedAt = performance.now();
  node.agent.signalLeave();
  await node.agent.ended;
  await testbed.waitForSync();
  await load.waitForRequests(rate);
  const last = load.lastRequestAt(name) ?? startedAt;
  await node.web.child.stop();
  return Math.max(0, last - startedAt);
}

async function measureCrash(testbed: Testbed, name: string): Promise<number> {
  const node = testbed.node(name);
  testbed.nodes.delete(name);
  const startedAt = performance.now();
  await node.kill();
  await testbed.waitForSync();
  return performance.now() - startedAt;
}

function buildTable(names: readonly string[], samples: ReadonlyMap<string, Samples>): string[][] {
  const head = [
    "",
    ...names,
    ...names.filter((name) => name !== base).map((name) => `${name} / ${base}`),
  ];
  const rows = (Object.keys(metrics) as Metric[]).map((metric) => {
    const valuesFor = (name: string): number[] => samples.get(name)?.[metric] ?? [];
    const ratios = names
      .filter((name) => name !== base)
      .map((name) => (quantile(valuesFor(name), 0.5) / quantile(valuesFor(base), 0.5)).toFixed(3));
    const cells = names.map((name) =>
      [0.5, 0.99, 1]
        .map((fraction) => formatNumber(quantile(valuesFor(name), fraction)))
        .join(" / "),
    );
    return [metrics[metric], ...cells, ...ratios];
  });
  return [head, ...rows];
}

function quantile(values: readonly number[], fraction: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(fraction * sorted.length))] ?? Number.NaN;
}

function formatMarkdown(lines: readonly (readonly string[])[]): string {
  const [head = [], ...rows] = lines;
  const rule = head.map((_, column) => (column === 0 ? "---" : "---:"));
  return [head, rule, ...rows].map((cells) => `| ${cells.join(" | ")} |\n`).join("");
}

function formatPlain(lines: readonly (readonly string[])[]): string {
  const width = (column: number): number =>
    Math.max(...lines.map((cells) => cells[column]?.length ?? 0));
  return lines
    .map((cells) => cells.map((cell, column) => cell.padEnd(width(column))).join("  "))
    .map((line) => `${line.trimEnd()}\n`)
    .join("");
}
