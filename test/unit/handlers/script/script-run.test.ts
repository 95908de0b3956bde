import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { ScriptRun } from "../../../../src/handlers/script/script-run.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** Starts a script whose timers never fire, and returns the delays that it schedules. */
function start(script: string, timeout = 0) {
  const delays: number[] = [];
  const cancel = vi.fn();
  const run = new ScriptRun({
    script,
    stdin: new Uint8Array(),
    environment: {},
    timeout,
    schedule: (delay) => {
      delays.push(delay);
      return cancel;
    },
  });
  return { cancel, delays, run };
}

test("cancels the timeout when the script ends, and ignores a later stop", async () => {
  const { cancel, delays, run } = start("true", 60_000);
  await run.result;
  run.stop();
  expect(delays).toEqual([60_000]);
  expect(cancel).toHaveBeenCalledOnce();
});

test("sets no timer for a timeout of 0, and one grace period for repeated stops", async () => {
  const { delays, run } = start("exec sleep 30");
  run.stop(100);
  run.stop(200);
  expect((await run.result).failure).toBe("signal: terminated");
  expect(delays).toEqual([100]);
});

test("ends without SIGKILL once a child that outlives the script has exited", async () => {
  const directory = tempDir();
  const marker = join(directory, "marker");
  const child = `trap 'sleep 0.1; echo done >${marker}; exit' TERM; : >${marker}; while :; do sleep 0.05; done`;
  const { run } = start(`(${child}) >/dev/null 2>&1 & wait`);
  await expect.poll(() => existsSync(marker)).toBe(true);
  run.stop();
  expect((await run.result).failure).toBe("signal: terminated");
  expect(readFileSync(marker, "utf8")).toBe("done\n");
});

/** Runs a script that leaves processes running, which are killed after the test. */
async function runWithBackground(script: string, keepsReading = false) {
  const cwd = tempDir();
  const environment = { NODE: process.execPath };
  const options = { stdin: new Uint8Array(), environment, timeout: 0 };
  const run = new ScriptRun({ script, cwd, keepsReading, ...options });
  onTestFinished(() => void run.child.signal("SIGKILL"));
  const release = () => writeFileSync(join(cwd, "go"), "");
  return { ...(await run.result), run, cwd, release };
}

const waitForRelease = "until [ -e go ]; do sleep 0.02; done";

test("keeps all of the script's own output if a process keeps the pipe open", async () => {
  const result = await runWithBackground("sleep 30 & head -c 200000 /dev/zero");
  expect(result).toMatchObject({ failure: undefined, writtenBytes: 200_000 });
});

test("reports no background work for a process that has redirected its output", async () => {
  const { background } = await runWithBackground("exec >/dev/null 2>&1; sleep 30 &");
  expect(background).toBeUndefined();
});

test.for([false, true])(
  "ends the background work when it closes the output (still reading: %s)",
  async (keepsReading) => {
    const job = `(${waitForRelease}; : >done; echo late) &`;
    const { background, cwd, release, run } = await runWithBackground(job, keepsReading);
    const ended = background.waitForEnd().then(() => existsSync(join(cwd, "done")));
    release();
    expect(await ended).toBe(true);
    expect(Buffer.from(run.tail.bytes()).toString()).toBe(keepsReading ? "late\n" : "");
  },
);

test.runIf(process.platform === "linux")(
  "ends the background work when a process that holds the output listens on a port",
  async () => {
    const listen = (file: string) =>
      `"$NODE" -e 'net.createServer().listen(0, "127.0.0.1", () => fs.writeFileSync("${file}", ""))'`;
    const { background, cwd, release } = await runWithBackground(
      `${listen("other")} >/dev/null 2>&1 & (${waitForRelease}; : >started; ${listen("own")}) &`,
    );
    await expect.poll(() => existsSync(join(cwd, "other"))).toBe(true);
    const ended = background.waitForEnd().then(() => existsSync(join(cwd, "started")));
    release();
    expect(await ended).toBe(true);
  },
);
