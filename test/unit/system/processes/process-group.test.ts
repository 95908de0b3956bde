import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import {
  catchesSignal,
  findSignalRecipients,
  signalProcess,
} from "../../../../src/system/processes/process-group.ts";
import { readProcFileSync } from "../../../../src/system/processes/processes.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { missingPrograms, reportSkip } from "../../../support/system/programs.ts";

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

test.skipIf(process.platform !== "linux" || missingPrograms("python3").length > 0)(
  "catchesSignal counts the signals for which a process waits in sigwait, and no others",
  async () => {
    const script = `from signal import *
signals = {SIGTERM, SIGUSR2}
pthread_sigmask(SIG_BLOCK, signals)
sigwait(signals)`;
    const child = spawn("python3", ["-c", script]);
    onTestFinished(() => void child.kill("SIGKILL"));
    const { pid = 0 } = child;
    await eventually("it waits", () => readProcFileSync(pid, "wchan")?.includes("sigtimedwait"));
    expect(catchesSignal(pid, "SIGTERM")).toBe(true);
    expect(catchesSignal(pid, "SIGUSR2")).toBe(true);
    // Yama can forbid even a parent to inspect its child. Every signal counts then.
    const isSetHidden = readProcFileSync(pid, "syscall") === undefined;
    expect(catchesSignal(pid, "SIGHUP")).toBe(isSetHidden);
  },
);

test.skipIf(!canRun || missingPrograms("tini").length > 0).for([
  ["nobody", "has no handler", "", "exec"],
  ["tini", "has a handler", "$SIG{HUP} = sub {}", "exec"],
  ["nobody", "has no handler and runs below a script", "", ""],
  ["server", "has a handler and runs below a script", "$SIG{HUP} = sub {}", ""],
] as const)(
  "findSignalRecipients selects %s if the server below tini %s",
  async ([recipient, , setUp, exec]) => {
    const script = `${exec} perl -e '${setUp}; $| = 1; print $$; sleep 600'; true`;
    const tini = spawn("tini", ["-s", "--", "sh", "-c", script], { detached: true });
    const server = Number(await once(tini.stdout, "data"));
    onTestFinished(() => void signalProcess(server, "SIGKILL"));
    const { pid = 0 } = tini;
    const expected = { nobody: [], tini: [pid], server: [server] }[recipient];
    expect(findSignalRecipients(pid, "SIGHUP")).toEqual(expected);
  },
);
