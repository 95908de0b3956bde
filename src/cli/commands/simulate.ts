import { pathToFileURL } from "node:url";
import { shellQuoteIfNeeded } from "../../base/text/shell-words.ts";
import type { JobProgress, SimulationJob } from "../../sim/report/job.ts";
import { runSimulationJob } from "../../sim/report/simulation.ts";
import { buildTables, formatTables } from "../../sim/report/tables.ts";
import { formatCount, formatPercent, formatSimTime } from "../../sim/report/units.ts";
import { findPackageRoot } from "../../system/package-root.ts";
import { isWorkingDirectoryDeleted, toAbsolutePath } from "../../system/working-directory.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand, ParsedArgs } from "../command.ts";
import { createResultPrinter } from "../output.ts";
import { waitForInterrupt } from "../rpc-options.ts";
import { parseSimulationJob, simulateFlags } from "../simulate-options.ts";
import { createProgressBar, StatusLine } from "../status-line.ts";
import { readPackageVersion } from "./version.ts";

const bundleDirectory = pathToFileURL(`${findPackageRoot()}/dist/bundle/`);
const workerFile = new URL("simulate/worker.js", bundleDirectory);
const pageAssets = new URL("simulate-page/", bundleDirectory);

/** The conventional exit code after SIGINT (128 + 2). */
const interruptedExitCode = 130;

export const simulateCommand: CliCommand = {
  name: "simulate",
  usage: "[options]",
  description:
    "Simulates a cluster and reports convergence times, traffic per member and false positives " +
    "in failure detection. Members run the agent's protocol code on a virtual clock and network, " +
    "so the results are reproducible for a given seed. Each run has four phases: a user event, a " +
    "tag change, graceful leaves and crashes.",
  examples: {
    "Kill 5% of 1,000 members on a lossy network": "simulate -nodes 1000 -loss 2% -kill 5%",
    "Compare cluster sizes in an HTML report":
      "simulate -nodes 10,100,1000 -repeat 5 -html report.html",
    "Simulate three host failures in a multi-region cluster":
      "simulate -nodes 50 -profile wan -network regions -kill-hosts 3",
    "Stall 16% of the members for 20 seconds":
      "simulate -nodes 100 -stall 16% -stall-for 20s -format json",
  },
  options: simulateFlags,
  run: async (args, terminal) => {
    if (args.positionals.length > 0)
      throw new UsageError("The simulate command does not accept positional arguments.");
    const print = createResultPrinter(args, terminal);
    const job = parseSimulationJob(args);
    const path = args.string("html");
    // A worker thread cannot start in a deleted directory.
    if (isWorkingDirectoryDeleted()) {
      // This rejects a relative path, which would otherwise lead into the root directory.
      if (path !== undefined) toAbsolutePath(path);
      process.chdir("/");
    }
    const writeReport =
      path === undefined
        ? undefined
        : (await import("../../sim/report/html.ts")).createReportWriter(path, pageAssets);
    const line = new StatusLine(terminal);
    const bar = createProgressBar(line);
    const show = ({ done, nodes, seed }: JobProgress) =>
      bar(done, `${formatCount(nodes)} members, seed ${seed}`);
    const running = runSimulationJob(workerFile, job, waitForInterrupt(terminal), show);
    const results = await running.finally(() => line.clear());
    if (results === undefined) return interruptedExitCode;
    const command = formatReplayCommand(args, job);
    const description = describeJob(job);
    const version = readPackageVersion();
    const tables = buildTables(results, job.common.compression);
    writeReport?.({ description, command, version, results, tables });
    const measured = normalizeForJson({ version, command, sizes: results });
    print(measured, () => `${formatTables(`${description}\n${command}`, tables)}\n`);
    return 0;
  },
};

/** Summarises, in one line, the parameters that all cluster sizes share. */
function describeJob({ common, seeds, sizes }: SimulationJob): string {
  const { compression, conditions, profile, refusals, stallTime } = common;
  const { jitter, latency, loss } = conditions;
  return [
    `Profile ${profile}`,
    `one-way latency ${latency} to ${Number((latency + jitter).toFixed(3))} ms`,
    `${formatPercent(loss)} packet loss`,
    ...(sizes.some(({ stalled }) => stalled > 0) ? [`stalls of ${formatSimTime(stallTime)}`] : []),
    ...(refusals ? [] : ["refused connections ignored"]),
    compression ? "compressed" : "compression off",
    seeds.length === 1 ? `seed ${seeds[0]}` : `seeds ${seeds[0]} to ${seeds.at(-1)}`,
  ].join(", ");
}

/** Returns a command line that reproduces the run, including its seed. */
function formatReplayCommand(args: ParsedArgs, { seeds }: SimulationJob): string {
  const flags = args.flags.map(({ flag, value }) => `-${flag}=${shellQuoteIfNeeded(value)}`);
  if (args.integer("seed") === undefined) flags.push(`-seed=${seeds[0]}`);
  return ["gossipd simulate", ...flags].join(" ");
}

/**
 * Rounds numbers to three decimals (microseconds) and replaces undefined with null, so that every
 * key appears in the JSON.
 */
function normalizeForJson<Value>(value: Value): Value;
function normalizeForJson(value: unknown): unknown {
  if (value === undefined) return null;
  if (typeof value === "number") return Number(value.toFixed(3));
  if (Array.isArray(value)) return value.map(normalizeForJson);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, entry]) => [key, normalizeForJson(entry)]),
  );
}
