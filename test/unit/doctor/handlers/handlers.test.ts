import { describe, expect, test } from "vitest";
import { getProgramName, parseFirstShellCommand } from "../../../../src/base/text/shell-words.ts";
import { checkHandler, checkHandlerRuns } from "../../../../src/doctor/handlers/handlers.ts";
import { checkMemberEventCoverage } from "../../../../src/doctor/handlers/member-events.ts";
import type { HandlerRun, HandlerStatus } from "../../../../src/observe/handler-run.ts";
import { handlersDir } from "../../../support/handlers/handler-sandbox.ts";
import { createMember } from "../../../support/members.ts";
import { createSearchPath, formatProblems, summarizeFindings, TestDirectory } from "../helpers.ts";

test.for([
  { filters: ["member-leave"], state: "ready", found: /none takes member-failed/ },
  { filters: ["retry:member-join"], state: "starting", found: /not ready: web1/ },
  { filters: ["member-join", "member-leave", "member-failed"], state: "ready", found: /^$/ },
  { filters: ["member-join", "member-update"], state: "starting", found: /^$/ },
])("reports $found for $filters beside a $state member", ({ filters, found, state }) => {
  const peers = [createMember("web1", { tags: { role: "web", state } })];
  const findings = checkMemberEventCoverage([{ filters, script: "x" }], peers);
  expect(findings.map((finding) => finding.found).join()).toMatch(found);
  for (const { remedy } of findings) expect(remedy.join()).toContain("-handler-pool");
});

test.for([
  ["/bin/x a b", ["/bin/x", "a", "b"], true],
  ["FOO=1 BAR='a b' exec /bin/x", ["/bin/x"], true],
  ['env A=1 sh "/a b/c.sh" \\$x', ["sh", "/a b/c.sh", "$x"], true],
  ["cat >> /tmp/log", ["cat"], false],
  ["a && b", ["a"], false],
  ["a $(b)", ["a", "$"], false],
  ["", [], true],
] as const)("parseFirstShellCommand splits %j into the words %j", ([line, expected, isWhole]) => {
  expect(parseFirstShellCommand(line)).toMatchObject({ words: expected, isComplete: isWhole });
});

test.for([
  ["/etc/x.sh", "/etc/x.sh"],
  ["TOKEN='a secret' '/opt/my app/x' -k secret", "/opt/my app/x"],
  ["curl https://me:secret@x", "curl"],
  ["TOKEN=$(cat secret) x", "sh"],
  ["TOKEN=`decrypt secret -q` x", "sh"],
  ["x `decrypt secret -q`", "x"],
  ['"$(curl https://me:secret@x)"', "sh"],
  ["env -u TOKEN x secret", "sh"],
] as const)("reduces %j to the program name %s, without secrets", ([line, program]) => {
  expect(getProgramName(line)).toBe(program);
});

async function runCheck(script: string, cwd = "/", path = createSearchPath()) {
  return await checkHandler({ filters: ["*"], script }, { cwd, path });
}

describe("checkHandler", () => {
  test("reports no problems for an executable script, a sh invocation or a shell builtin", async () => {
    const script = new TestDirectory().writeFile(
      "h.sh",
      '#!/bin/sh\nset -eu\nwhile read -r name; do echo "$name"; done\n',
    );
    expect(summarizeFindings(await runCheck(script))).toEqual(["ok: executable"]);
    expect(summarizeFindings(await runCheck(`sh ${script} x`))).toEqual(["ok: executable"]);
    expect(summarizeFindings(await runCheck("cat >> /tmp/log"))).toEqual([
      "ok: the first command is executable",
    ]);
    expect(summarizeFindings(await runCheck("echo x"))).toEqual(["ok: executable"]);
  });

  test.for(["haproxy.sh", "nginx.sh", "log.sh", "router.sh", "lb-drained.sh", "backends.sh"])(
    "reports no problems for the bundled handler %s",
    async (name) => {
      const findings = await runCheck(handlersDir + name, "/", createSearchPath("socat"));
      expect(summarizeFindings(findings)).toEqual(["ok: executable"]);
    },
  );

  test("reports a missing script and suggests a similar file", async () => {
    const dir = new TestDirectory();
    const existing = dir.writeFile("haproxy.sh", "#!/bin/sh\necho\n");
    const findings = await runCheck(existing.replace("haproxy.sh", "haprxy.sh"));
    expect(summarizeFindings(findings)).toEqual(["fail: file does not exist"]);
    expect(formatProblems(findings)).toContain(`a similar file exists: ${existing}`);
    const deeper = await runCheck(`${dir.path}/no/where/x.sh`);
    expect(formatProblems(deeper)).toContain(`the directory ${dir.path}/no does not exist`);
  });

  test.for([
    "~/handler",
    "~root/handler",
    "./v*/handler",
    "./v[12]/handler",
    "`pwd`/handler",
    "./v{1,2}/handler",
    "sh ~/handler",
    'sh "$HOME/handler"',
  ])("does not look for the path in %s, which the shell expands", async (script) => {
    expect(formatProblems(await runCheck(script))).toBe("");
  });

  test.for(["'~/handler'", "\\~/handler", "./~/handler", "sh '$HOME/handler'", "./none ~/list"])(
    "reports the missing file in %s, which the shell does not expand",
    async (script) => {
      expect(formatProblems(await runCheck(script))).toContain("file does not exist");
    },
  );

  test("suggests chmod +x for a script that is not executable", async () => {
    const script = new TestDirectory().writeFile("h.sh", "#!/bin/sh\necho\n", 0o644);
    const findings = await runCheck(script);
    expect(summarizeFindings(findings)).toEqual(["fail: not executable"]);
    expect(formatProblems(findings)).toContain(`chmod +x ${script}`);
    expect(summarizeFindings(await runCheck(`sh ${script}`))).toEqual(["ok: executable"]);
  });

  test("reports CRLF line endings and a byte-order mark", async () => {
    const dir = new TestDirectory();
    const crlf = await runCheck(dir.writeFile("a.sh", "#!/bin/sh\r\necho\r\n"));
    expect(formatProblems(crlf)).toMatch(/CRLF.*line 1[\s\S]*sed -i 's\/\\r\$\/\/'/);
    const bom = await runCheck(dir.writeFile("b.sh", "\ufeff#!/bin/sh\necho\n"));
    expect(formatProblems(bom)).toContain("byte order mark");
  });

  test("accepts CRLF line endings in a script for an interpreter that is not a shell", async () => {
    const dir = new TestDirectory();
    const script = dir.writeFile("a.py", "print(1)\r\n");
    expect(formatProblems(await runCheck(`${dir.writeFile("python3", "")} ${script}`))).toBe("");
  });

  test.for([
    ["#!/opt/nowhere/bash\necho\n", "/opt/nowhere/bash, was not found", "#!/"],
    ["#!/usr/bin/env fishy\necho\n", "fishy, was not found in PATH", "install fishy"],
  ])("reports the missing interpreter of %j", async ([text, found, remedy]) => {
    const script = new TestDirectory().writeFile("h.sh", text as string);
    expect(formatProblems(await runCheck(script))).toContain(found);
    expect(formatProblems(await runCheck(script))).toContain(remedy);
  });

  test("reports a syntax error with the shell's message", async () => {
    const findings = await runCheck(
      new TestDirectory().writeFile("h.sh", "#!/bin/sh\nif true; then\necho\n"),
    );
    expect(formatProblems(findings)).toMatch(/reports a syntax error: .*(unexpected|fi)/);
  });

  test("reports no problems for gossipd's own launcher, which is also a JavaScript program", async () => {
    const launcher = `${handlersDir}../bin/gossipd.js`;
    const findings = await runCheck(`${launcher} members`, "/", createSearchPath("node"));
    expect(summarizeFindings(findings)).toEqual(["ok: executable"]);
  });

  test.for([
    ['exec cat "$0" 2>&1', true],
    ["echo\nexit 0", true],
    ["if true; then\nexit 1\nfi\nexit", true],
    ["exec >/dev/null", false],
    ["exec 9>/dev/null", false],
    ['exec "$@"', false],
    ["exec cat | cat", false],
    ["exec cat &", false],
    ["true ||\nexit 1", false],
    ["echo \\\nexit", false],
    ["f() {\nexit\n}", false],
    ["cat <<END\nexit\nEND", false],
    ["fi\nexit", false],
  ] as const)("ignores other text after %j: %s", async ([code, isIgnored]) => {
    const text = `#!/bin/sh\n${code}\nsocat (other, language);\n`;
    const report = formatProblems(await runCheck(new TestDirectory().writeFile("h.sh", text)));
    expect(report).toMatch(isIgnored ? /^$/ : /reports a syntax error/);
  });

  test("checks the shell code before the text in another language", async () => {
    const script = new TestDirectory().writeFile("h", '#!/bin/sh\nexec node "$0"\nf(1, 2);\n');
    expect(formatProblems(await runCheck(script))).toContain("line 2 calls node");
  });

  test("reports a missing tool and a missing output directory", async () => {
    const dir = new TestDirectory();
    const script = dir.writeFile(
      "h.sh",
      `#!/bin/sh\necho reload | socat - /x\necho x > ${dir.path}/nodes/$1\n`,
    );
    const report = formatProblems(await runCheck(script, "/", dir.mkdir("empty")));
    expect(report).toContain("line 2 calls socat");
    expect(report).toContain(`mkdir -p ${dir.path}/nodes`);
    dir.mkdir("nodes");
    dir.writeFile("empty/socat", "#!/bin/sh\n");
    expect(formatProblems(await runCheck(script, "/", `${dir.path}/empty`))).toBe("");
  });

  test("resolves a relative path against the agent's working directory", async () => {
    const dir = new TestDirectory();
    dir.writeFile("h.sh", "#!/bin/sh\necho\n");
    expect(summarizeFindings(await runCheck("./h.sh", dir.path))).toEqual(["ok: executable"]);
    expect(summarizeFindings(await runCheck("sh h.sh", "/"))[0]).toBe("fail: file does not exist");
    expect(formatProblems(await runCheck("h.sh", dir.path))).toContain(`${dir.path}/h.sh`);
  });
});

const run: HandlerRun = {
  id: 7,
  script: "/h.sh",
  filters: ["*"],
  event: "member-join",
  nodes: ["web1"],
  count: 1,
  startedAt: "2026-01-01T00:00:00.000Z",
  tookMillis: 20,
  attempt: 1,
  cause: "event",
  result: "ok",
  failure: null,
  exitStatus: 0,
  output: "",
};
const state: HandlerStatus = {
  script: "/h.sh",
  filters: ["*"],
  kind: "event",
  retries: false,
  running: null,
  waiting: 0,
  resting: null,
  counts: { runs: 1, failures: 0, timeouts: 0, retries: 0, givenUp: 0 },
  times: { sumMillis: 20, buckets: [] },
  lastRun: run,
  lastSuccessAt: null,
  seen: null,
};
const now = Date.parse("2026-01-01T00:01:00.000Z");
const withFailedRun = (fields: Partial<HandlerRun>): HandlerStatus => ({
  ...state,
  lastRun: { ...run, result: "failed", failure: "exit status 1", exitStatus: 1, ...fields },
});

describe("checkHandlerRuns", () => {
  test("reports a successful handler as ok, and a handler that has not run as skipped", () => {
    expect(summarizeFindings(checkHandlerRuns(state, now))).toEqual([
      "ok: 1 run; the last one succeeded",
    ]);
    expect(summarizeFindings(checkHandlerRuns({ ...state, lastRun: null }, now))).toEqual([
      "skipped: not run yet",
    ]);
  });

  test.for([
    [
      { failure: "exit status 127", exitStatus: 127, output: "/h.sh: 3: socat: not found\n" },
      ["failed: exit status 127", "was not found", "install socat"],
    ],
    [
      { failure: "exit status 126", exitStatus: 126, output: "sh: /a/b.sh: Permission denied" },
      ["not executable", "ls -l /a/b.sh"],
    ],
    [{ failure: "exit status 2", exitStatus: 2, output: "Syntax error" }, ["shell syntax error"]],
    [
      { output: "haproxy.sh: no file /etc/x" },
      ["last output: haproxy.sh: no file /etc/x", "handlers rerun"],
    ],
    [{ output: "\x1b[31mbroken\n\x1b[0m" }, ["last output: broken"]],
    [{ result: "timed out", tookMillis: 60_000 }, ["exceeded handler_timeout"]],
    [{ result: "interrupted" }, ["interrupted when the agent stopped"]],
  ] as const)("diagnoses the cause of the failed handler run %j", ([fields, expected]) => {
    const text = formatProblems(checkHandlerRuns(withFailedRun(fields), now));
    for (const part of expected) expect(text).toContain(part);
  });

  test.for([
    ["only\n", undefined],
    ["\x1b[31m1\n2\n\x1b[0m", ["1", "2"]],
    ["1\n2\n3\n\n4\r\n5\n6\n7\n", ["2", "3", "4", "5", "6", "7"]],
  ])("shows the output %j of a failed run as %j", ([output, lines]) => {
    expect(checkHandlerRuns(withFailedRun({ output }), now)[0].output).toEqual(lines);
  });

  test.for([
    ["member-leave", "foreground"],
    ["retry:member-join", "foreground"],
    ["state:role=web", "foreground"],
    ["*", "foreground"],
    ["user:deploy", "background"],
    ["query:load", "background"],
  ] as const)("advises a slow handler for %s to work in the %s", ([filter, place]) => {
    const running = { ...run, result: "running" as const, tookMillis: null };
    const report = formatProblems(checkHandlerRuns({ ...state, filters: [filter], running }, now));
    expect(report.match(/(?<=in the )(foreground|background)/g)).toEqual([place]);
  });

  test.for([
    { kind: "event", filter: "member-leave", problems: 2, remedies: 2 },
    { kind: "state", filter: "state", problems: 2, remedies: 0 },
    { kind: "event", filter: "background:member-leave", problems: 0, remedies: 0 },
  ] as const)("names background: $remedies times for a slow handler of $filter", (example) => {
    const running = { ...run, result: "running" as const, tookMillis: null };
    const slow = { ...state, running, times: { sumMillis: 9_000, buckets: [] } };
    const findings = checkHandlerRuns(
      { ...slow, kind: example.kind, filters: [example.filter] },
      now,
    );
    expect(findings.filter(({ result }) => result === "warn")).toHaveLength(example.problems);
    expect(formatProblems(findings).split('"background:"').length - 1).toBe(example.remedies);
  });

  test.for([
    { filter: "member-leave", result: "fail" },
    { filter: "background:member-leave", result: "warn" },
  ])("a failed run of a handler for $filter is a $result", ({ filter, result }) => {
    const failing = { ...withFailedRun({}), filters: [filter] };
    expect(checkHandlerRuns(failing, now)).toMatchObject([{ result }]);
  });

  test("reports a failed run that is still being retried although the last run has succeeded", () => {
    const retriedRun = { ...withFailedRun({}).lastRun, id: 7 };
    expect(formatProblems(checkHandlerRuns({ ...state, retriedRun }, now))).toContain("run 7 (");
  });

  test("warns about hanging runs, slow runs and missed membership changes", () => {
    const hangs = { ...state, running: { ...run, result: "running" as const, tookMillis: null } };
    expect(formatProblems(checkHandlerRuns(hangs, now))).toContain("has been running for 1m");
    const slow = { ...state, times: { sumMillis: 9_000, buckets: [] } };
    expect(formatProblems(checkHandlerRuns(slow, now))).toContain("9s on average");
    const seen = { present: 1, gone: ["old"], unknown: ["web2"] };
    expect(formatProblems(checkHandlerRuns({ ...state, seen }, now))).toContain(
      "web2 joined, old left or failed",
    );
    expect(formatProblems(checkHandlerRuns({ ...slow, seen }, now))).toContain("web2 joined");
  });
});
