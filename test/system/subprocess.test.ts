import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { eventually } from "#harness/waiting.js";
import { readProcessEntry } from "../../src/system/processes.js";

const module = new URL("../../dist/system/subprocess.js", import.meta.url);

/** A program that spawns a 60-second child, prints its PID and exits. */
const program = `import { Subprocess } from "${module}";
const child = new Subprocess(["sleep", "60"], { onOutput() {}, env: process.env, killOnExit: true });
process.stdout.write(String(child.pid), () => process.exit());`;

test("kills a killOnExit child when the parent exits", async () => {
  const pid = Number(execFileSync(process.execPath, ["--input-type=module", "-e", program]));
  expect(pid).toBeGreaterThan(0);
  await eventually("it has ended", async () => (await readProcessEntry(pid)) === undefined);
});
