import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { catchesSignal } from "../../../../src/system/processes/process-group.js";
import { readProcFileSync } from "../../../../src/system/processes/processes.js";
import { eventually } from "../../../support/harness/waiting.js";
import { reportSkip } from "../../../support/system/programs.js";

const canRun = process.platform === "linux" && spawnSync("perl", ["-MPOSIX", "-e0"]).status === 0;
if (!canRun) reportSkip("needs Linux and perl");

const blockTerm = "$set->addset(SIGTERM)";
const blockAll = "$set->fillset";
const activities = { R: "1 while 1", S: "sleep 600" };

test.skipIf(!canRun).for([
  ["has a handler", "$SIG{TERM} = sub {}", "S", true],
  ["blocks nothing", "", "S", false],
  ["blocks it while idle", blockTerm, "S", true],
  ["blocks it while busy", blockTerm, "R", true],
  ["blocks all signals while idle", blockAll, "S", true],
  ["blocks all signals while busy, as a shell does to start a child", blockAll, "R", false],
] as const)("catchesSignal judges a process that %s", async ([, setUp, state, expected]) => {
  const block = `$set = POSIX::SigSet->new; ${setUp}; sigprocmask(SIG_BLOCK, $set)`;
  const child = spawn("perl", ["-MPOSIX", "-e", `${block}; close STDOUT; ${activities[state]}`]);
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child.stdout.resume(), "end");
  const { pid = 0 } = child;
  await eventually(`its state is ${state}`, () =>
    readProcFileSync(pid, "status")?.includes(`State:\t${state}`),
  );
  expect(catchesSignal(pid, "SIGTERM")).toBe(expected);
});
