import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runProgram } from "../../../src/rotation/run-program.ts";
import { hasExited } from "../../support/handlers/handler-scripts.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

const options = { timeout: 20_000 };
const sh = (script: string, ...args: string[]): string[] => ["sh", "-c", script, "sh", ...args];

test("passes arguments to the program without shell expansion", async () => {
  const specialArgs = ["$(id)", "a b", "`id`", ";", "\n", "*", ""];
  const result = await runProgram(["printf", "<%s>", ...specialArgs], options);
  expect(result).toEqual({
    code: 0,
    signal: undefined,
    timedOut: false,
    output: "<$(id)><a b><`id`><;><\n><*><>",
    missing: false,
  });
});

test("returns the exit code and stderr of a program that is run with an empty stdin", async () => {
  const argv = sh("cat; echo '[emerg] no such thing' >&2; echo more; exit 3");
  const result = await runProgram(argv, options);
  expect(result.code).toBe(3);
  expect(result.failure).toBe("sh exited with status 3: [emerg] no such thing");
});

test("omits a program's colours from its failure", async () => {
  const result = await runProgram(sh("printf '\\033[31merror\\033[0m: no'; exit 1"), options);
  expect(result.failure).toBe("sh exited with status 1: error: no");
});

test("uses the given environment and working directory", async () => {
  const cwd = tempDir();
  const env = { PATH: process.env.PATH, ONLY: "this" };
  const result = await runProgram(sh('echo "$ONLY$HOME"; pwd'), { ...options, cwd, env });
  expect(result.output).toBe(`this\n${cwd}\n`);
});

test.for([
  [["/no/such/program"], true, "command not found: /no/such/program"],
  [["/etc/passwd"], false, "passwd could not be started: permission denied"],
  [["printf", "a\0b"], false, "printf could not be started"],
] as const)("reports a spawn failure for %j", async ([argv, missing, message]) => {
  const result = await runProgram(argv, options);
  expect(result).toMatchObject({ code: undefined, missing });
  expect(result.failure).toContain(message);
});

test("kills the whole process group on timeout", async () => {
  const pidFile = join(tempDir(), "pid");
  const argv = sh('trap "" TERM; sleep 60 & echo $! >"$1"; echo begun; wait', pidFile);
  const running = runProgram(argv, { timeout: 1_500 });
  const result = await running;
  expect(result).toMatchObject({ timedOut: true, signal: "SIGKILL", output: "begun\n" });
  expect(result.failure).toBe("sh timed out after 1.5s and was killed: begun");
  const child = readFileSync(pidFile, "utf8").trim();
  await eventually("the child is gone", () => hasExited(Number(child)));
});

test("neither kills nor waits for a background process after a normal exit", async () => {
  const pidFile = join(tempDir(), "pid");
  const result = await runProgram(sh('sleep 60 & echo $! >"$1"; echo done', pidFile), options);
  expect(result).toMatchObject({ code: 0, timedOut: false, output: "done\n" });
  const child = Number(readFileSync(pidFile, "utf8"));
  expect(process.kill(child, 0)).toBe(true);
  process.kill(child, "SIGKILL");
});

test("keeps the head and the tail of long output", async () => {
  const script = "echo first; head -c 1000000 /dev/zero | tr '\\0' x; echo; echo last";
  const { output } = await runProgram(sh(script), options);
  expect(output).toMatch(/^first\nx{8186}\n\[\d+ bytes omitted\]\nx+\nlast\n$/);
  expect(output.length).toBeLessThan(16 * 1024 + 40);
});
