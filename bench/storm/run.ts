import { parseArgs } from "node:util";
import { computePercentiles } from "../../src/sim/engine/scenario/quantiles.ts";
import { type BroadcastKind, measureDissemination } from "./dissemination.ts";
import { memberlistConfig, runStorm, type StormOptions } from "./storm.ts";

export const stormUsage = `  storm [--members 10,50,100] [--seeds 100] [--idle-members 5,6,8,9,10,50] [--broadcasts 2000]
      Measure convergence after a join storm, and the delivery of broadcasts in an idle cluster.
`;

type ClusterConfigs = Pick<StormOptions, "config" | "alternateConfig">;

/** The cluster compositions to compare. */
const clusterTypes: Readonly<Record<string, ClusterConfigs>> = {
  memberlist: { config: memberlistConfig },
  mixed: { alternateConfig: memberlistConfig },
  gossipd: {},
};

const storms: Readonly<Record<string, Pick<StormOptions, "loss" | "spread">>> = {
  "at once": {},
  "within 2 s": { spread: 2_000 },
  "at once, 2 % loss": { loss: 0.02 },
};

const broadcastKinds: readonly BroadcastKind[] = ["event", "tags", "leave"];

/** Number of broadcasts per simulated world before moving to the next seed. */
const broadcastsPerSeed = 500;

/**
 * Compares convergence time and missed broadcasts between memberlist's dissemination and gossipd's.
 */
export function benchStorm(args: readonly string[]): void {
  const { values } = parseArgs({
    args: [...args],
    options: {
      members: { type: "string", default: "10,50,100" },
      "idle-members": { type: "string", default: "5,6,8,9,10,50" },
      seeds: { type: "string", default: "100" },
      broadcasts: { type: "string", default: "2000" },
    },
  });
  const write = (line: string): boolean => process.stdout.write(`${line}\n`);
  const numbers = (text: string): number[] => text.split(",").filter(Boolean).map(Number);
  const [seeds, broadcasts] = [Number(values.seeds), Number(values.broadcasts)];
  if (seeds > 0) {
    write(
      `${seeds} join storms per row. Convergence time in s, and traffic per member in the first 20 s.\n`,
    );
    write(
      "| Members | Joins | Cluster | Median | p90 | p99 | Max | Over 10 s | Packets | UDP bytes | TCP bytes |",
    );
    write("| ---: | --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
    for (const members of numbers(values.members)) {
      for (const [storm, conditions] of Object.entries(storms)) {
        for (const [clusterType, configs] of Object.entries(clusterTypes)) {
          write(
            stormRow([members, storm, clusterType], { members, ...conditions, ...configs }, seeds),
          );
        }
      }
    }
  }
  if (broadcasts > 0) {
    write(
      `\n${broadcasts} broadcasts per row in an idle cluster. Time until the last member in ms.\n`,
    );
    write(
      "| Members | Broadcast | Cluster | Missed by any member | Median | p99 | Max | Packets per member |",
    );
    write("| ---: | --- | --- | ---: | ---: | ---: | ---: | ---: |");
    for (const members of numbers(values["idle-members"])) {
      for (const kind of broadcastKinds) {
        for (const [clusterType, configs] of Object.entries(clusterTypes)) {
          write(
            disseminationRow(
              [members, kind, clusterType],
              { members, kind, ...configs },
              broadcasts,
            ),
          );
        }
      }
    }
  }
}

function stormRow(
  head: readonly (string | number)[],
  options: Omit<StormOptions, "seed">,
  seeds: number,
): string {
  const reports = Array.from({ length: seeds }, (_, index) =>
    runStorm({ ...options, seed: index + 1 }),
  );
  const times = reports.map(({ convergedAfter }) => convergedAfter);
  const { max, median, p90, p99 } = computePercentiles(times);
  const mean = (values: number[]): string =>
    (values.reduce((sum, value) => sum + value, 0) / seeds).toFixed(0);
  const cells = [
    ...[median, p90, p99, max].map((time) => (Number(time) / 1_000).toFixed(2)),
    times.filter((time) => time > 10_000).length,
    mean(reports.map(({ packets }) => packets)),
    mean(reports.map(({ packetBytes }) => packetBytes)),
    mean(reports.map(({ streamBytes }) => streamBytes)),
  ];
  return `| ${[...head, ...cells].join(" | ")} |`;
}

function disseminationRow(
  head: readonly (string | number)[],
  options: ClusterConfigs & { readonly kind: BroadcastKind; readonly members: number },
  broadcasts: number,
): string {
  const times: number[] = [];
  let missed = 0;
  let packets = 0;
  for (let done = 0, seed = 1; done < broadcasts; done += broadcastsPerSeed, seed += 1) {
    const count = Math.min(broadcastsPerSeed, broadcasts - done);
    const report = measureDissemination({ ...options, broadcasts: count, seed });
    times.push(...report.times);
    missed += report.missed;
    packets += report.packets * count;
  }
  const { max, median, p99 } = computePercentiles(times);
  const cells = [
    `${missed} of ${broadcasts}`,
    ...[median, p99, max].map((time) => Number(time).toFixed(0)),
    (packets / broadcasts).toFixed(1),
  ];
  return `| ${[...head, ...cells].join(" | ")} |`;
}
