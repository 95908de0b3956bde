import { execFileSync } from "node:child_process";
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "#harness/waiting.js";
import { isProcessAlive } from "../../support/run-fixture.js";
import { tempDir } from "../../support/temp-dir.js";

const watchdogUrl = new URL("../../../dist/supervise/watchdog.js", import.meta.url);

/**
 * An agent that exits before it sends the application's PID to the watchdog. The application ignores
 * SIGTERM and SIGHUP.
 */
const dyingAgent = `
import { spawn } from "node:child_process";
import { Watchdog } from "${watchdogUrl}";
const env = new Watchdog().prepareSpawn(process.env);
const script = "trap '' TERM HUP; echo $$; while :; do sleep 0.1; done";
const application = spawn("sh", ["-c", script], { env, detached: true });
application.stdout.once("data", (pid) => process.stdout.write(pid, () => process.exit()));`;

/** Adds a match for a process that no longer exists. Linux never assigns this PID. */
const staleGrep = `#!/bin/sh
PATH=\${PATH#*:} grep "$@"
echo /proc/4194304/environ
`;

test("kills a starting application even if one of its processes exits before it is signalled", async () => {
  const directory = tempDir({ grep: staleGrep });
  chmodSync(join(directory, "grep"), 0o755);
  const env = { ...process.env, PATH: `${directory}:${process.env.PATH}` };
  const pid = Number(
    execFileSync(process.execPath, ["--input-type=module", "-e", dyingAgent], { env }),
  );
  // PID 0 would make the clean-up kill the test runner's process group.
  expect(pid).toBeGreaterThan(0);
  onTestFinished(() => void (isProcessAlive(pid) && process.kill(pid, "SIGKILL")));
  await eventually("the application is gone", () => !isProcessAlive(pid));
});
