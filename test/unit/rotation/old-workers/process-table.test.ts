import { spawn } from "node:child_process";
import { once } from "node:events";
import { describe, expect, onTestFinished, test } from "vitest";
import { ProcessTable } from "../../../../src/rotation/old-workers/process-table.ts";
import { listPids, readProcessEntry } from "../../../../src/system/processes/processes.ts";

/** Starts a shell that turns into `sleep` on request. */
function startShell() {
  const child = spawn("sh", ["-c", "read _; exec sleep 60"]);
  onTestFinished(() => void child.kill());
  const pid = child.pid as number;
  const exec = async () => {
    child.stdin.end("\n");
    await expect.poll(() => readProcessEntry(pid)?.name).toBe("sleep");
  };
  return { child, exec, pid };
}

describe.runIf(process.platform === "linux")("ProcessTable", () => {
  test("reads a process again only if it is newer than the change, and drops it when it exits", async () => {
    const earlier = startShell();
    const previousPids = listPids();
    const later = startShell();
    const table = new ProcessTable();
    const listNames = async () => {
      const entries = await table.list(previousPids);
      return [earlier, later].map(({ pid }) => entries.find((it) => it.pid === pid)?.name);
    };
    expect(await listNames()).toEqual(["sh", "sh"]);
    await Promise.all([earlier.exec(), later.exec()]);
    expect(await listNames()).toEqual(["sh", "sleep"]);
    earlier.child.kill();
    await once(earlier.child, "exit");
    expect(await listNames()).toEqual([undefined, "sleep"]);
  });

  test("reads a process again when its parent has exited", async () => {
    const parent = spawn("sh", ["-c", "sleep 60 & echo $!; read _"]);
    const pid = Number(String(await once(parent.stdout, "data")));
    onTestFinished(() => void process.kill(pid));
    const [table, previousPids] = [new ProcessTable(), listPids()];
    const findParent = async () =>
      (await table.list(previousPids)).find((it) => it.pid === pid)?.ppid;
    expect(await findParent()).toBe(parent.pid);
    parent.stdin.end();
    await once(parent, "exit");
    expect(await findParent()).toBe(readProcessEntry(pid)?.ppid);
  });
});
