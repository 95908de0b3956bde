import { cpus } from "node:os";
import { parseArgs } from "node:util";
import { timeUntil } from "../../test/support/harness/waiting.ts";
import { LoadGenerator } from "../../test/traffic/support/load-client.ts";
import { formatLoadReport } from "../../test/traffic/support/load-recorder.ts";
import { Testbed, type TestbedOptions } from "../../test/traffic/support/testbed.ts";
import { formatMarkdownTable } from "../markdown-table.ts";
import { formatSummary } from "../peers/tables.ts";
import { summarize } from "../statistics.ts";
import { reactions } from "./reactions.ts";
import { select } from "./select.ts";

export const lbUsage = `  lb [--rounds 10] [--only socket,reload,sidecar,handlers,classic] [--markdown]
      Measure how quickly HAProxy reflects joins, leaves and crashes, with gossipd and with Serf.
  lb --reactions [--rounds 10] [--only NAME,...] [--markdown]
      Measure the load balancer's reaction to other faults. The service-* and vip-* scenarios
      need root.
`;

/** The ways of managing HAProxy that are compared. The last three use Serf agents. */
const candidates: Readonly<Record<string, TestbedOptions>> = {
  socket: { integration: "built-in" },
  reload: {
    integration: "built-in",
    balancer: { mode: "reload", governor: { reload_gap: "0s" } },
  },
  sidecar: { integration: "sidecar" },
  handlers: { integration: "handlers" },
  classic: { integration: "classic" },
};

const metrics = {
  join: "Join until first request, ms",
  leave: "Leave until last request, ms",
  crash: "Crash until out of service, ms",
  lost: "Requests lost per crash",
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
      only: { type: "string" },
      markdown: { type: "boolean", default: false },
      reactions: { type: "boolean", default: false },
    },
  });
  if (values.reactions) {
    const lines = await measureReactions(Number(values.rounds), values.only);
    process.stdout.write(values.markdown ? formatMarkdownTable(lines) : formatPlain(lines));
    return;
  }
  const samples = new Map<string, Samples>();
  for (const [name, options] of select(candidates, values.only)) {
    samples.set(name, await measure(name, options, Number(values.rounds)));
  }
  const [processor] = cpus();
  process.stdout.write(
    `\nNode.js ${process.version}, ${cpus().length} x ${processor?.model ?? "?"}, ${rate} requests/s, ` +
      `${values.rounds} rounds\n\n`,
  );
  const lines = buildTable(samples);
  process.stdout.write(values.markdown ? formatMarkdownTable(lines) : formatPlain(lines));
}

async function measureReactions(rounds: number, only: string | undefined): Promise<string[][]> {
  const lines = [["Scenario", "Median (min-max), ms"]];
  for (const [, { title, run }] of select(reactions, only)) {
    const samples: number[] = [];
    while (samples.length < rounds) samples.push(await run());
    lines.push([title, formatSamples(samples)]);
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
  await timeUntil(`${name} receives a request`, () => load.responseCount(name) > 0, {
    interval: 2,
  });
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

function buildTable(samples: ReadonlyMap<string, Samples>): string[][] {
  const rows = (Object.keys(metrics) as Metric[]).map((metric) => [
    metrics[metric],
    ...[...samples.values()].map((values) => formatSamples(values[metric])),
  ]);
  return [["Median (min-max)", ...samples.keys()], ...rows];
}

/** Formats samples as `median (min-max)`. */
function formatSamples(samples: readonly number[]): string {
  return formatSummary(summarize(samples));
}

function formatPlain(lines: readonly (readonly string[])[]): string {
  const width = (column: number): number =>
    Math.max(...lines.map((cells) => cells[column]?.length ?? 0));
  return lines
    .map((cells) => cells.map((cell, column) => cell.padEnd(width(column))).join("  "))
    .map((line) => `${line.trimEnd()}\n`)
    .join("");
}
