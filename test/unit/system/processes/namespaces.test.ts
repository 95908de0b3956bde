import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { sharesRootDirectory } from "../../../../src/system/processes/namespaces.ts";
import { reportSkip } from "../../../support/system/programs.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const unshareCommand = ["unshare", "-rm", "sh", "-c"] as const;
const hasTools = "command -v mount && command -v pivot_root";
const canUnshare =
  spawnSync(unshareCommand[0], [...unshareCommand.slice(1), hasTools]).status === 0;
if (!canUnshare) reportSkip("cannot run mount and pivot_root in a user namespace");

/** Spawns a shell and waits for its ready line. The shell exits when its stdin is closed. */
async function spawnShell(...[program = "", ...args]: readonly string[]): Promise<ChildProcess> {
  const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
  onTestFinished(() => void child.stdin.end());
  await once(child.stdout, "data");
  return child;
}

test("sharesRootDirectory returns true for a process with the same root", async () => {
  const { pid = 0 } = await spawnShell("sh", "-c", "echo ready; read end");
  expect(await sharesRootDirectory(pid)).toBe(true);
});

test.skipIf(!canUnshare)(
  "sharesRootDirectory returns false for a process after pivot_root",
  async () => {
    const root = tempDir();
    const enter = 'mount -t tmpfs none "$1" && cd "$1" && mkdir old && pivot_root . old && cd /';
    const { pid = 0 } = await spawnShell(
      ...unshareCommand,
      `${enter} && echo ready && read end`,
      "sh",
      root,
    );
    expect(await sharesRootDirectory(pid)).toBe(false);
  },
);
