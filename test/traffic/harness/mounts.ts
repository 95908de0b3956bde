import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";

function run(...argv: [string, ...string[]]): boolean {
  const [program, ...args] = argv;
  return spawnSync(program, args, { stdio: "ignore" }).status === 0;
}

/**
 * Returns whether this process can mount file systems. Prints a notice if not, because the
 * dependent tests are skipped.
 */
export function canMount(): boolean {
  const directory = createTempDir("mount");
  try {
    const mounted = run("mount", "-t", "tmpfs", "-o", "size=4k", "tmpfs", directory);
    if (mounted) run("umount", directory);
    else
      process.stderr.write("tests of full and read-only disks are left out: no right to mount\n");
    return mounted;
  } finally {
    removeTempDir(directory);
  }
}

/** Mounts a small tmpfs for the duration of the test and returns its path. */
export function mountTmpfs(sizeKb: number): string {
  const directory = createTempDir("disk");
  if (!run("mount", "-t", "tmpfs", "-o", `size=${sizeKb}k`, "tmpfs", directory)) {
    throw new Error("cannot mount a small disk");
  }
  onTestFinished(() => {
    run("umount", "-l", directory);
    removeTempDir(directory);
  });
  return directory;
}

/** Bind-mounts `source` on the existing file `target`, as a container does with a single file. */
export function bindMount(source: string, target: string): void {
  if (!run("mount", "--bind", source, target)) throw new Error(`cannot bind ${target}`);
  onTestFinished(() => void run("umount", "-l", target));
}

export function remount(directory: string, mode: "ro" | "rw"): void {
  if (!run("mount", "-o", `remount,${mode}`, directory))
    throw new Error(`cannot remount ${directory}`);
}

/** Mounts a new ext4 image for the duration of the test. Unlike a tmpfs, it can be frozen. */
export function mountImage() {
  const directory = createTempDir("image");
  const [image, path] = [join(directory, "image"), join(directory, "disk")];
  mkdirSync(path);
  onTestFinished(() => {
    run("umount", "-l", path);
    removeTempDir(directory);
  });
  if (!run("mkfs.ext4", "-q", image, "32M") || !run("mount", "-o", "loop", image, path))
    throw new Error("cannot mount a file system image");
  return { path, whileFrozen: (action: () => Promise<void>) => whileFrozen(path, action) };
}

/**
 * Blocks all writes to a file system during `action`. A blocked process cannot be killed, so the thaw
 * is arranged first, in its own session. It follows when this process closes a pipe or dies, and after
 * two minutes at the latest.
 */
async function whileFrozen(path: string, action: () => Promise<void>): Promise<void> {
  const thaw = spawn("sh", ["-c", 'timeout 120 cat; fsfreeze -u "$0"', path], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  });
  await once(thaw, "spawn");
  const thawed = once(thaw, "exit");
  try {
    if (!run("fsfreeze", "-f", path)) throw new Error(`cannot freeze ${path}`);
    await action();
    if (thaw.exitCode !== null) throw new Error("the test outlasted the freeze");
  } finally {
    thaw.stdin.end();
    await thawed;
  }
}
