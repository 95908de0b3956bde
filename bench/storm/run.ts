import { parseArgs } from "node:util";
import { computeDistribution } from "#sim/scenario/quantiles.js";
import { type BroadcastKind, measureDissemination } from "./dissemination.js";
import { memberlistConfig, runStorm, type StormOptions } from "./storm.js";

export const stormUsage = `       npm run bench -- storm [--members 10,50,100] [--groups 5,6,8,9,10,50] [--seeds N] [--rumours N]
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
      groups: { type: "string", default: "5,6,8,9,10,50" },
      seeds: { type: "string", default: "100" },
      rumours: { type: "string", default: "2000" },
    },
  });
  const write = (line: string): boolean => process.stdout.write(`${line}\n`);
  const numbers = (text: string): number[] => text.split(",").filter(Boolean).map(Number);
  const [seeds, broadcasts] = [Number(values.seeds), Number(values.rumours)];
  if (seeds > 0) {
    write(`${seeds} storms each: time until all see all, s; sent by each member within 20 s\n`);
    write(
      "| members | join | group | median | p90 | p99 | worst | over 10 s | packets | bytes | over streams |",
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
      `\n${broadcasts} rumours each in a group at rest: how many miss at least one member; time to the last, ms\n`,
    );
    write(
      "| members | rumour | group | missed by at least one member | median | p99 | worst | packets each |",
    );
    write("| ---: | --- | --- | ---: | ---: | ---: | ---: | ---: |");
    for (const members of numbers(values.groups)) {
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
  const { max, median, p90, p99 } = computeDistribution(times);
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
  const { max, median, p99 } = computeDistribution(times);
  const cells = [
    `${missed} of ${broadcasts}`,
    ...[median, p99, max].map((time) => Number(time).toFixed(0)),
    (packets / broadcasts).toFixed(1),
  ];
  return `| ${[...head, ...cells].join(" | ")} |`;
}
