// Usage: node summarize-tests.js DIRECTORY
// Prints the failed and skipped tests in the Vitest JSON reports in DIRECTORY, then the totals.
// Exits with 1 if a test failed or was skipped, or if a report has no passing test. CI installs
// everything that the tests need, so a skipped test is a gap in the run. The exception is a test that
// needs a resource limit that the machine lacks, which gives the reason in `meta.notRun`.
import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";

// A CI service may keep only the end of the log, so the summary repeats each failure, within limits.
const MAX_LISTED_PROBLEMS = 10;
const MAX_MESSAGE_LINES = 8;
const MAX_LINE_LENGTH = 300;

const FOREIGN_STACK_FRAME = /^\s+at .*(\/node_modules\/|<anonymous>)/;

const isNotRun = (test) => test.status === "skipped" && test.meta.notRun !== undefined;

const formatTitle = (file, test) => [file, ...test.ancestorTitles, test.title].join(" > ");

/** Describes each test of a file that did not pass, and the file's own error, such as a failed hook. */
function describeProblems({ name, message, assertionResults }) {
  const file = relative(".", name);
  const tests = assertionResults
    .filter((test) => test.status !== "passed" && !isNotRun(test))
    .map(
      (test) =>
        `${test.status}: ${formatTitle(file, test)}\n${quote(test.failureMessages.join("\n"))}`,
    );
  return message ? [`failed: ${file}\n${quote(message)}`, ...tests] : tests;
}

function describeNotRun({ name, assertionResults }) {
  return assertionResults
    .filter(isNotRun)
    .map(
      (test) => `not run: ${formatTitle(relative(".", name), test)}\n${quote(test.meta.notRun)}`,
    );
}

function quote(message) {
  return message
    .split("\n")
    .filter((line) => line !== "" && !FOREIGN_STACK_FRAME.test(line))
    .slice(0, MAX_MESSAGE_LINES)
    .map((line) => `  ${line.slice(0, MAX_LINE_LENGTH)}\n`)
    .join("");
}

const directory = process.argv[2];
const reports = readdirSync(directory).map((file) =>
  JSON.parse(readFileSync(join(directory, file), "utf8")),
);
const files = reports.flatMap((report) => report.testResults);
const notRun = files.flatMap(describeNotRun);
process.stdout.write(notRun.join(""));
// Sorting puts "failed" before "pending", "skipped" and "todo".
const problems = files.flatMap(describeProblems).sort();
process.stdout.write(problems.slice(0, MAX_LISTED_PROBLEMS).join(""));
if (problems.length > MAX_LISTED_PROBLEMS) {
  process.stdout.write(`and ${problems.length - MAX_LISTED_PROBLEMS} more\n`);
}

const total = (field) => reports.reduce((sum, report) => sum + report[field], 0);
const failed = total("numFailedTests");
const skipped = total("numPendingTests") + total("numTodoTests") - notRun.length;
if (reports.length > 0) {
  process.stdout.write(
    `${total("numPassedTests")} passed, ${failed} failed, ${skipped} skipped, ${notRun.length} not run\n`,
  );
}
const hasEmptyReport = reports.some((report) => report.numPassedTests === 0);
if (hasEmptyReport) process.stderr.write("a stage passed no test\n");
process.exitCode = problems.length > 0 || hasEmptyReport ? 1 : 0;
