import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type RestartableProcess, restartUnderInit } from "../../../src/cli/pid-one.ts";
import { tempDir } from "../../support/temp-dir.ts";

interface Restart {
  readonly init: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

const printInput = "console.log(JSON.stringify({ args: process.argv.slice(1), env: process.env }))";

const workingInit = '#!/bin/sh\n[ "$1" = --version ] && exit 0\nshift\nexec "$@"\n';

function createInit(content = workingInit): string {
  const path = join(tempDir(), "init");
  writeFileSync(path, content, { mode: 0o755 });
  return path;
}

/** Returns what the restarted program receives, or undefined if there is no restart. */
function restart(
  inits: readonly string[],
  env: RestartableProcess["env"],
  args: readonly string[] = ["agent"],
): Restart | undefined {
  let result: { readonly init: string; readonly stdout: string } | undefined;
  const execve = (init: string, argv: string[], passed: RestartableProcess["env"]): void => {
    const { stdout } = spawnSync(init, argv.slice(1), { env: passed, encoding: "utf8" });
    result = { init, stdout };
  };
  const { execPath } = process;
  const argv = [execPath, ...args];
  restartUnderInit({ execPath, execArgv: ["-e", printInput], argv, env, execve }, inits);
  return result && { init: result.init, ...JSON.parse(result.stdout) };
}

describe.for([
  { name: "an init program", inits: (): string[] => [createInit()] },
  { name: "the shell", inits: (): string[] => [] },
])("re-executing PID 1 under $name", ({ inits }) => {
  test("preserves the environment and the arguments", () => {
    const env = { GOSSIPD_ENCRYPT_KEY: "a2V5", GOSSIPD_TAGS: "a=1\nb='2'", EMPTY: "" };
    const args = ["agent", "-tag", "a=b c", ""];
    expect(restart(inits(), env, args)).toMatchObject({ env, args });
  });

  test("preserves environment variables whose names could collide with shell script variables", () => {
    const env = { child: "1", signal: "2", status: "3", pending: "4", told: "5" };
    expect(restart(inits(), env)).toMatchObject({ env });
  });
});

test("tries the next init program when the first is executable but fails to start", () => {
  const working = createInit();
  expect(restart([createInit("#!/missing/loader\n"), working], {})?.init).toBe(working);
});

test("passes an environment variable whose name is not a valid shell identifier to the init program but not to the shell", () => {
  const env = { "spring.profiles.active": "prod" };
  const passed: unknown[] = [];
  const execve = (_file: string, _args: string[], variables: unknown): void => {
    passed.push(variables);
  };
  const current = { execPath: "node", execArgv: [], argv: [], env, execve };
  restartUnderInit(current, []);
  expect(passed).toEqual([]);
  restartUnderInit(current, [createInit()]);
  expect(passed).toEqual([env]);
});

test.for([
  { input: "an argument is not UTF-8", env: {}, args: ["event", "a\ufffd"] },
  { input: "sockets are activated", env: { LISTEN_FDS: "1" }, args: ["run", "--", "app"] },
  { input: "an argument names a descriptor", env: {}, args: ["agent", "-config-file=/dev/fd/10"] },
  {
    input: "a variable names a descriptor",
    env: { GOSSIPD_LB_FILE: "/proc/self/fd/3" },
    args: ["run"],
  },
])("does not re-execute under an init if $input", ({ args, env }) => {
  expect(restart([createInit()], env, args)).toBeUndefined();
});

test("re-executes under an init if an argument refers to stdin, which stays open across exec", () => {
  expect(restart([createInit()], {}, ["agent", "-config-file=/dev/fd/0"])).toBeDefined();
});

test("does not re-execute under an init if Node's permission model denies execve", () => {
  const execve = (): void => {
    throw Object.assign(new Error("restricted"), { code: "ERR_ACCESS_DENIED" });
  };
  const current = { execPath: "node", execArgv: [], argv: [], env: {}, execve };
  expect(() => restartUnderInit(current, [])).not.toThrow();
});
