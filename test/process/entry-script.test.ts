// The entry script of docker/separate-agent, with stubs that record what happens to them.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { test as baseTest, describe, expect, onTestFinished } from "vitest";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { missingPrograms } from "../support/system/programs.ts";

const script = fileURLToPath(new URL("../../docker/separate-agent/web/entry.sh", import.meta.url));

/** Logs each signal, and exits with the status in the file NAME.exit once that exists. */
const createStub = (name: string) => `#!/bin/sh
trap 'echo ${name} TERM >>log' TERM
trap 'echo ${name} USR1 >>log' USR1
echo ${name} started >>log
until [ -s ${name}.exit ] || [ ! -e log ]; do sleep 0.02; done
echo ${name} exited >>log
exit "$(cat ${name}.exit)"
`;

function spawnScript(shell: readonly string[], cwd: string, env = {}) {
  return spawn(shell[0], [...shell.slice(1), script, "./app"], {
    cwd,
    env: { ...env, PATH: `${cwd}:${process.env.PATH}` },
    stdio: ["ignore", "ignore", "pipe"],
  });
}

async function startScript(shell: readonly string[], env = {}) {
  const cwd = createTempDir();
  onTestFinished(() => removeTempDir(cwd));
  writeFileSync(join(cwd, "gossipd"), createStub("agent"), { mode: 0o755 });
  writeFileSync(join(cwd, "app"), createStub("app"), { mode: 0o755 });
  writeFileSync(join(cwd, "log"), "");
  const child = spawnScript([...shell, "-x"], cwd, env);
  let trace = "";
  child.stderr.on("data", (chunk) => {
    trace += chunk;
  });
  const status = once(child, "exit").then(([code]) => code);
  const readLog = () => readFileSync(join(cwd, "log"), "utf8").trimEnd().split("\n");
  await expect.poll(() => readLog().sort()).toEqual(["agent started", "app started"]);
  // The children can start before the two shells have set their traps, which each does before it waits.
  await expect.poll(() => trace.match(/wait_for/g)).toHaveLength(2);
  return {
    child,
    status,
    exit: (name: string, code: number) => writeFileSync(join(cwd, `${name}.exit`), `${code}`),
    waitForLog: (...lines: string[]) => expect.poll(() => readLog().slice(2)).toEqual(lines),
  };
}

describe.for([["dash"], ["busybox", "sh"]])("in %s", (shell) => {
  const test = baseTest.skipIf(missingPrograms(shell[0]).length > 0);

  test.for(["SIGTERM", "SIGINT"])(
    "%s stops the application after the agent has exited, and gives its status",
    async (signal) => {
      const { child, exit, status, waitForLog } = await startScript(shell);
      child.kill(signal);
      await waitForLog("agent TERM");
      exit("agent", 1);
      await waitForLog("agent TERM", "agent exited", "app TERM");
      child.kill(signal);
      exit("app", 7);
      expect(await status).toBe(7);
      await waitForLog("agent TERM", "agent exited", "app TERM", "app exited");
    },
  );

  test("an application that exits stops the agent, and gives its status", async () => {
    const { exit, status, waitForLog } = await startScript(shell);
    exit("app", 3);
    await waitForLog("app exited", "agent TERM");
    exit("agent", 0);
    expect(await status).toBe(3);
  });

  test("the agent gets only one SIGTERM, because a second would abort its drain", async () => {
    const { child, exit, status, waitForLog } = await startScript(shell);
    child.kill("SIGTERM");
    await waitForLog("agent TERM");
    child.kill("SIGTERM");
    exit("app", 3);
    await waitForLog("agent TERM", "app exited");
    exit("agent", 0);
    expect(await status).toBe(3);
    await waitForLog("agent TERM", "app exited", "agent exited");
  });

  test("a command that does not exist ends the script with 127, however far the agent has come", async () => {
    const cwd = createTempDir();
    onTestFinished(() => removeTempDir(cwd));
    const agent = "#!/bin/sh\nwhile [ -e gossipd ]; do sleep 0.02; done\n";
    writeFileSync(join(cwd, "gossipd"), agent, { mode: 0o755 });
    // The stop races with the agent's start, so one run would cover only one order.
    for (let run = 0; run < 50; run++) {
      const [code] = await once(spawnScript(shell, cwd), "exit");
      expect(code).toBe(127);
    }
  });

  test.for([
    { agent: 1, app: 0, expected: 1 },
    { agent: 0, app: 5, expected: 5 },
  ])(
    "an agent that exits with $agent sends APP_STOP_SIGNAL, and the script exits with $expected",
    async ({ agent, app, expected }) => {
      const { exit, status, waitForLog } = await startScript(shell, { APP_STOP_SIGNAL: "USR1" });
      exit("agent", agent);
      await waitForLog("agent exited", "app USR1");
      exit("app", app);
      expect(await status).toBe(expected);
    },
  );
});
