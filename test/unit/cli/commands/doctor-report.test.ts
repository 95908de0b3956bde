import { expect, test } from "vitest";
import { shellQuoteIfNeeded } from "../../../../src/base/text/shell-words.ts";
import {
  formatDoctorJson,
  formatDoctorText,
  getDoctorExitCode,
} from "../../../../src/cli/commands/doctor.ts";
import {
  type DoctorCheckName,
  type Finding,
  FindingCollector,
  quotePath,
  quotePositionalArgument,
} from "../../../../src/doctor/finding.ts";

function createFailure(check: DoctorCheckName, subject: string): readonly Finding[] {
  const findings = new FindingCollector(check, subject);
  findings.fail(`${subject} is wrong`, { cause: "because", remedy: ["do this", "then that"] });
  return findings.all;
}

function createPassingFindings(): readonly Finding[] {
  const findings = new FindingCollector("members", "members");
  findings.ok("3");
  findings.skip("no key");
  return findings.all;
}

test("doctor prints symptoms first, then failed checks and their fixes, root causes first", () => {
  const findings = [
    ...createFailure("pool", "backend web"),
    ...createFailure("backend", "web1"),
    ...createFailure("handler", "h.sh"),
    ...createPassingFindings(),
  ];
  expect(formatDoctorText({ findings, cutOff: [] }, false)).toBe(`backend web: backend web is wrong

2 problems found, most likely root cause first:

1. h.sh: h.sh is wrong
   Cause: because
   Fix:   do this
          then that

2. web1: web1 is wrong
   Cause: because
   Fix:   do this
          then that

1 check passed, 1 skipped (use -verbose to list them).
`);
});

test("doctor lists a failed pool check as a root cause when no other check fails", () => {
  const text = formatDoctorText(
    { findings: createFailure("pool", "backend web"), cutOff: [] },
    false,
  );
  expect(text).toMatch(/^1 problem found:\n\n1\. backend web: backend web is wrong\n/);
});

test('does not print "No fault found" when there are warnings', () => {
  const findings = new FindingCollector("members", "member web1");
  findings.warn("is taken for failed");
  const text = formatDoctorText({ findings: findings.all, cutOff: [] }, false);
  expect(text).toBe(`Warnings:

- member web1: is taken for failed

No other problems found: 0 checks passed, 0 skipped.
`);
});

test("doctor reports its overall result in the exit code, the JSON output and the summary line", () => {
  const failing = { findings: createFailure("pool", "web"), cutOff: [] };
  const timedOut = { findings: createPassingFindings(), cutOff: ["the cluster"] };
  const healthy = { findings: createPassingFindings(), cutOff: [] };
  expect([healthy, failing, timedOut].map(getDoctorExitCode)).toEqual([0, 1, 2]);
  expect(JSON.parse(formatDoctorJson(failing))).toEqual({
    verdict: "faults",
    cutOff: [],
    findings: [
      {
        check: "pool",
        about: "web",
        result: "fail",
        found: "web is wrong",
        cause: "because",
        remedy: ["do this", "then that"],
      },
    ],
  });
  expect(formatDoctorText(healthy, true)).toBe(
    "ok       members: 3\nskipped  members: no key\nNo problems found: 1 check passed, 1 skipped.\n",
  );
  expect(formatDoctorText(timedOut, false)).toContain("Check timed out: the cluster\nInconclusive");
});

test("escapes control characters in findings and quotes shell arguments", () => {
  const text = formatDoctorText(
    { findings: createFailure("members", "a\u001b[2Jb\nc"), cutOff: [] },
    false,
  );
  expect(text).toContain("a\\x1b[2Jb\\nc");
  expect(["web-1", "a b", "$(x)", "it's"].map(shellQuoteIfNeeded)).toEqual([
    "web-1",
    "'a b'",
    "'$(x)'",
    `'it'\\''s'`,
  ]);
});

test("quotes paths and names with a leading dash so that they are not parsed as flags", () => {
  expect(["-rf", "-a b", "/etc/-x", "x-"].map(quotePath)).toEqual([
    "./-rf",
    "'./-a b'",
    "/etc/-x",
    "x-",
  ]);
  expect(["-prune", "-$(x)", "web-1"].map(quotePositionalArgument)).toEqual([
    "-- -prune",
    "-- '-$(x)'",
    "web-1",
  ]);
});

test("doctor leads with the agent's good news only if no check contradicts it", () => {
  const headlines = [{ tone: "good", summary: "Pool web has 1 server in rotation", detail: null }];
  const format = (findings) => formatDoctorText({ headlines, findings, cutOff: [] }, false);
  expect(format(createPassingFindings())).toMatch(
    /^Pool web has 1 server in rotation\n\nNo problems/,
  );
  expect(format(createFailure("backend", "web1"))).toMatch(/^1 problem found/);
});
