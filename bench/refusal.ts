// Counts the false failures that reach handlers during pauses, outages and packet loss, with and
// without gossipd's extensions. Fails if more runs have one with the extensions.
// Usage: `npm run bench:refusal -- [--seeds 200] [--members 5] [--only TEXT]`.
import { parseArgs } from "node:util";
import { countFalseFailures, falseFailureCases } from "./detection/false-failures.ts";
import { parseInteger } from "./peers/options.ts";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "200" },
    members: { type: "string", default: "5" },
    only: { type: "string", default: "" },
  },
});
const members = parseInteger("members", values.members, 2, 100);
const seedCount = parseInteger("seeds", values.seeds, 1, 100_000);
const seeds = Array.from({ length: seedCount }, (_, index) => index + 1);
const cases = falseFailureCases.filter(({ title }) => title.includes(values.only));
if (cases.length === 0) throw new Error(`--only: no fault matches "${values.only}"`);
process.stdout.write(
  `${members} members. Runs with a false failure, of ${seedCount} (number of events).\n\n` +
    "| Fault | gossipd | Extensions disabled | Result |\n| --- | ---: | ---: | --- |\n",
);
for (const { isTolerated, title, ...options } of cases) {
  const enabled = countFalseFailures({ ...options, members, extensions: true }, seeds);
  const disabled = countFalseFailures({ ...options, members, extensions: false }, seeds);
  const passes = enabled.runs <= (isTolerated ? 0 : disabled.runs);
  if (!passes) process.exitCode = 1;
  const counts = [enabled, disabled].map(({ events, runs }) => `${runs} (${events})`);
  process.stdout.write(`| ${[title, ...counts, passes ? "ok" : "FAILED"].join(" | ")} |\n`);
}
