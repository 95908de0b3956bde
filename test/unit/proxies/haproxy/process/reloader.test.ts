import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { reloadHaproxy } from "../../../../../src/proxies/haproxy/process/reloader.ts";

test("delays SIGUSR2 while the master process is ignoring that signal, as it does after a failed reload", async () => {
  const master = spawn("sh", ["-c", "trap '' USR2; echo; sleep 0.3; trap - USR2; exec sleep 10"]);
  onTestFinished(() => void master.kill());
  await once(master.stdout, "data");
  let now = 0;
  const reload = reloadHaproxy({
    file: "haproxy.cfg",
    master: Number(master.pid),
    stats: undefined,
    timeout: 1_000,
    now: () => now,
  });
  const [, signal] = await once(master, "exit");
  now = 1_000;
  await expect(reload).rejects.toThrow("cannot confirm that HAProxy loaded");
  expect(signal).toBe("SIGUSR2");
});
