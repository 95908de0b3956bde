import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createLayout } from "../../scripts/package/layout.ts";
import { copyNpmPackage } from "../../scripts/package/npm-package.ts";
import { collectRuntime } from "../../scripts/package/runtime.ts";

/** `image` uses the launcher and code cache of the Docker image, and `npm` uses bin/gossipd.js. */
export type InstallMethod = "image" | "npm";

/** A temporary installation of gossipd and Node.js. */
export interface Installation {
  /** Path of the `gossipd` command. */
  readonly gossipd: string;
  readonly node: string;
  /** Size on disk including Node.js, in MB (10^6 bytes). */
  readonly megabytes: number;
  remove(): void;
}

/** Installs gossipd with the latest Node.js release of version `major`, downloaded from npm. */
export async function install(major: string, method: InstallMethod): Promise<Installation> {
  const directory = mkdtempSync(join(tmpdir(), "gossipd-cost-"));
  const shmDirectory = mkdtempSync("/dev/shm/gossipd-cost-");
  const run = (program: string, ...args: readonly string[]): string =>
    execFileSync(program, args, { cwd: directory, encoding: "utf8" }).trim();
  const platform = `node-${process.platform}-${process.arch}`;
  const archive =
    run("npm", "pack", "--silent", "--prefer-offline", `${platform}@${major}`).split("\n").at(-1) ??
    "";
  run("tar", "-xzf", archive, "package/bin/node", "package/LICENSE");
  const downloadedNode = join(directory, "package/bin/node");

  const prefix = join(directory, "prefix");
  const home = join(prefix, "lib/gossipd");
  const node = join(home, "node");
  const gossipd =
    method === "npm"
      ? join(home, "node_modules/gossipd/bin/gossipd.js")
      : join(prefix, "bin/gossipd");
  if (method === "npm") {
    copyNpmPackage(home);
    run("strip", "-o", node, downloadedNode);
    writeFileSync(gossipd, readFileSync(gossipd, "utf8").replace(/^#!.*/, `#!${node}`));
  } else {
    const runtime = await collectRuntime(downloadedNode, join(directory, "runtime"));
    await createLayout(runtime, prefix, prefix);
    const launcher = join(home, "gossipd.sh");
    writeFileSync(
      launcher,
      readFileSync(launcher, "utf8").replace("=/dev/shm", `=${shmDirectory}`),
    );
  }
  // Flush the binaries, because their dirty page cache would count as the process's private memory.
  run("sync", "--file-system", node);
  return {
    gossipd,
    node,
    megabytes: directorySizeBytes(prefix) / 1e6,
    remove: () => {
      for (const path of [directory, shmDirectory]) rmSync(path, { recursive: true });
    },
  };
}

function directorySizeBytes(directory: string): number {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name)).length)
    .reduce((sum, length) => sum + length, 0);
}
