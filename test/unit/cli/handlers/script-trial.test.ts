import { expect, onTestFinished, test, vi } from "vitest";
import { runScriptUnderTest } from "../../../../src/cli/handlers/script-trial.ts";
import { Subprocess } from "../../../../src/system/subprocess/subprocess.ts";

const input = { environment: process.env, stdin: new Uint8Array(), timeout: 0 };

test("does not count a pause of the command after the script's exit", async () => {
  const pause = 3_600_000;
  const now = performance.now.bind(performance);
  const { finishReading } = Subprocess.prototype;
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(Subprocess.prototype, "finishReading").mockImplementation(async function (grace) {
    const isClosed = await finishReading.call(this, grace);
    vi.spyOn(performance, "now").mockImplementation(() => now() + pause);
    return isClosed;
  });
  const { heldMillis, tookMillis } = await runScriptUnderTest({ ...input, script: "echo done" });
  expect(heldMillis).toBe(0);
  expect(tookMillis).toBeLessThan(pause);
});
