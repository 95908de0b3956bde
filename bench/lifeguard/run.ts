import { once } from "node:events";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { Worker } from "node:worker_threads";
import type { Anomaly } from "./experiment.ts";
import {
  type ConfigurationName,
  configurationNames,
  createJobs,
  type Job,
  type JobResult,
  jobKey,
} from "./jobs.ts";
import { renderTables } from "./tables.ts";

export const lifeguardUsage = `  lifeguard [--full] [--jobs N] [--seed 1] [--anomalies hang,block,pause]
            [--only "SWIM;Lifeguard;..."] [--json FILE]
      Run the Lifeguard paper's experiments with 27 parameter combinations, or all 432 with --full.
      Results are appended to FILE, and runs that it already contains are skipped.
`;

const anomalies: readonly Anomaly[] = ["hang", "block", "pause"];

/**
 * Runs the Lifeguard paper's experiments in the simulator and prints the results next to the
 * paper's.
 */
export async function benchLifeguard(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      full: { type: "boolean", default: false },
      jobs: { type: "string", default: String(availableParallelism()) },
      seed: { type: "string", default: "1" },
      anomalies: { type: "string", default: anomalies.join(",") },
      only: { type: "string", default: configurationNames.join(";") },
      json: { type: "string" },
    },
  });
  const selectedAnomalies = anomalies.filter((name) => values.anomalies.split(",").includes(name));
  const only = values.only.split(";");
  const unknown = only.find((name) => !configurationNames.includes(name as ConfigurationName));
  if (unknown !== undefined) throw new Error(`--only: unknown configuration "${unknown}"`);
  const jobs = createJobs({
    full: values.full,
    anomalies: selectedAnomalies,
    configurations: configurationNames.filter((name) => only.includes(name)),
    seed: Number(values.seed),
  });
  const results = readResults(values.json, jobs);
  await runAll(jobs, results, Number(values.jobs), values.json);
  process.stdout.write(
    `\nnpm run bench -- lifeguard ${args.join(" ")} (seed ${values.seed}, Node.js ${process.version})\n`,
  );
  for (const anomaly of selectedAnomalies) {
    process.stdout.write(`\n${renderTables([...results.values()], anomaly)}`);
  }
}

function readResults(file: string | undefined, jobs: readonly Job[]): Map<string, JobResult> {
  const results = new Map<string, JobResult>();
  if (file === undefined || !existsSync(file)) return results;
  const keys = new Set(jobs.map(jobKey));
  for (const line of readFileSync(file, "utf8").split("\n")) {
    if (line === "") continue;
    const result = JSON.parse(line) as JobResult;
    const key = jobKey(result.job);
    if (keys.has(key)) results.set(key, result);
  }
  return results;
}

async function runAll(
  jobs: readonly Job[],
  results: Map<string, JobResult>,
  workers: number,
  file: string | undefined,
): Promise<void> {
  const pending = jobs.filter((job) => !results.has(jobKey(job)));
  const printProgress = (): void => {
    process.stderr.write(`\r${results.size} of ${jobs.length} runs`);
  };
  printProgress();
  await Promise.all(
    Array.from({ length: workers }, async () => {
      const worker = new Worker(new URL("./worker.ts", import.meta.url));
      const feed = (): void => {
        const job = pending.shift();
        if (job === undefined) void worker.terminate();
        else worker.postMessage(job);
      };
      worker.on("message", (result: JobResult) => {
        results.set(jobKey(result.job), result);
        if (file !== undefined) appendFileSync(file, `${JSON.stringify(result)}\n`);
        printProgress();
        feed();
      });
      feed();
      await once(worker, "exit");
    }),
  );
  process.stderr.write("\n");
}
