// Usage: node summarize-tests.js DIRECTORY
// Prints the totals of the Vitest JSON reports in DIRECTORY. Exits with 1 if a test failed or was
// skipped, or if a report has no passing test. CI installs everything that the tests need, so a
// skipped test is a gap in the run.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const directory = process.argv[2];
const reports = readdirSync(directory).map((file) =>
  JSON.parse(readFileSync(join(directory, file), "utf8")),
);
const total = (field) => reports.reduce((sum, report) => sum + report[field], 0);

const failed = total("numFailedTests");
const skipped = total("numPendingTests") + total("numTodoTests");
if (reports.length > 0) {
  process.stdout.write(`${total("numPassedTests")} passed, ${failed} failed, ${skipped} skipped\n`);
}
const hasEmptyReport = reports.some((report) => report.numPassedTests === 0);
if (hasEmptyReport) process.stderr.write("a stage passed no test\n");
process.exitCode = failed + skipped > 0 || hasEmptyReport ? 1 : 0;
