import { spawnSync } from "node:child_process";
import { onTestFinished } from "vitest";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.js";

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
