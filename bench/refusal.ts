// Compares failure detection with and without refusal detection. Usage: `npm run bench:refusal --
// [--members N] [--seeds N] [--only TEXT]`.
import { parseArgs } from "node:util";
import { type DetectionOptions, type DetectionResult, measureDetection } from "./detection.js";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "20" },
    members: { type: "string", default: "10" },
    only: { type: "string", default: "" },
  },
});

const [seeds, members] = [Number(values.seeds), Number(values.members)];

type Case = Omit<DetectionOptions, "seed" | "members" | "refusals">;

const cases: Readonly<Record<string, Case>> = {
  "kill -9": { scenario: { kind: "kill" } },
  "kill -9, 5 % loss": { scenario: { kind: "kill" }, loss: 0.05 },
  "kill -9, 20 % loss": { scenario: { kind: "kill" }, loss: 0.2 },
  "5 % loss": { scenario: { kind: "calm" }, loss: 0.05 },
  "15 % loss": { scenario: { kind: "calm" }, loss: 0.15 },
  "30 % loss": { scenario: { kind: "calm" }, loss: 0.3 },
  "stopped 3 × 2 s": { scenario: { kind: "pause", time: 2_000 } },
  "stopped 3 × 8 s": { scenario: { kind: "pause", time: 8_000 } },
  "blocked 3 × 2 s": { scenario: { kind: "block", time: 2_000 } },
  "blocked 3 × 8 s": { scenario: { kind: "block", time: 8_000 } },
  "partition for 3 s": { scenario: { kind: "partition", time: 3_000 } },
  "partition for 10 s": { scenario: { kind: "partition", time: 10_000 } },
  "all refuse TCP": { scenario: { kind: "calm" }, refusing: 1 },
  "all refuse TCP, 5 % loss": { scenario: { kind: "calm" }, refusing: 1, loss: 0.05 },
  "all refuse TCP, 15 % loss": { scenario: { kind: "calm" }, refusing: 1, loss: 0.15 },
  "all refuse TCP, 30 % loss": { scenario: { kind: "calm" }, refusing: 1, loss: 0.3 },
  "a third refuses TCP, 30 % loss": { scenario: { kind: "calm" }, refusing: 0.33, loss: 0.3 },
  "restart after 0.1 s": { scenario: { kind: "restart", after: 100 } },
  "restart after 0.5 s": { scenario: { kind: "restart", after: 500 } },
  "restart after 1 s": { scenario: { kind: "restart", after: 1_000 } },
  "restart after 1.5 s": { scenario: { kind: "restart", after: 1_500 } },
  "all restart within 15 s, each after 0.3 s": { scenario: { kind: "restart storm", after: 300 } },
  "all restart within 15 s, each after 1 s": { scenario: { kind: "restart storm", after: 1_000 } },
};

process.stdout.write(`${members} members, ${seeds} seeds per row. Refusal detection off → on.\n\n`);
process.stdout.write(
  "| Scenario | First detection, s | Last detection, s | False positives | At healthy members | Stale failures | Packets | Connections | Suspicions shortened |\n" +
    "| --- | --- | --- | --- | --- | --- | --- | --- | --- |\n",
);
for (const [name, testCase] of Object.entries(cases)) {
  if (!name.includes(values.only)) continue;
  const [before, after] = [false, true].map((refusals) =>
    runSeeds({ ...testCase, members, refusals }),
  );
  if (before === undefined || after === undefined) continue;
  const cells = [
    formatPair(before, after, (results) => formatTimes(results.map(({ first }) => first))),
    formatPair(before, after, (results) => formatTimes(results.map(({ last }) => last))),
    formatPair(before, after, (results) =>
      formatSum(results.map(({ falsePositives }) => falsePositives)),
    ),
    formatPair(before, after, (results) =>
      formatSum(results.map(({ healthyFalsePositives: count }) => count)),
    ),
    formatPair(before, after, (results) =>
      formatSum(results.map(({ staleFailures }) => staleFailures)),
    ),
    formatPair(before, after, (results) => formatSum(results.map(({ packets }) => packets))),
    formatPair(before, after, (results) => formatSum(results.map(({ dials }) => dials))),
    formatSum(after.map(({ shortened }) => shortened)),
  ];
  process.stdout.write(`| ${[name, ...cells].join(" | ")} |\n`);
}

function runSeeds(options: Omit<DetectionOptions, "seed">): DetectionResult[] {
  return Array.from({ length: seeds }, (_, index) =>
    measureDetection({ ...options, seed: index + 1 }),
  );
}

function formatPair(
  before: readonly DetectionResult[],
  after: readonly DetectionResult[],
  format: (results: readonly DetectionResult[]) => string,
): string {
  const [left, right] = [format(before), format(after)];
  return left === "" && right === "" ? "" : `${left} → ${right}`;
}

function formatSum(counts: readonly number[]): string {
  return String(counts.reduce((total, count) => total + count, 0));
}

/** Formats the median and range, plus the number of runs without a detection. */
function formatTimes(samples: readonly (number | undefined)[]): string {
  const sorted = samples.filter((time) => time !== undefined).sort((a, b) => a - b);
  const percentile = (fraction: number): string =>
    ((sorted[Math.floor(fraction * (sorted.length - 1))] ?? 0) / 1_000).toFixed(2);
  if (sorted.length === 0) return "";
  const never = samples.length - sorted.length;
  return `${percentile(0.5)} (${percentile(0)}–${percentile(1)})${never > 0 ? `, ${never} undetected` : ""}`;
}
