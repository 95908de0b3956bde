import { execFileSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../../", import.meta.url));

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
export function install(major: string, method: InstallMethod): Installation {
  const directory = mkdtempSync(join(tmpdir(), "gossipd-cost-"));
  const home = join(directory, "lib/gossipd");
  const packageDirectory = join(home, "node_modules/gossipd");
  const run = (program: string, ...args: readonly string[]): string =>
    execFileSync(program, args, { cwd: directory, encoding: "utf8" }).trim();
  mkdirSync(packageDirectory, { recursive: true });
  mkdirSync(join(directory, "bin"));

  const platform = `node-${process.platform}-${process.arch}`;
  const archive =
    run("npm", "pack", "--silent", "--prefer-offline", `${platform}@${major}`).split("\n").at(-1) ??
    "";
  run("tar", "-xzf", archive, "package/bin/node");
  const node = join(home, "node");
  run("strip", "-o", node, "package/bin/node");
  rmSync(join(directory, "package"), { recursive: true });
  rmSync(join(directory, archive));

  for (const part of ["bin", "dist/bundle", "package.json"]) {
    cpSync(join(root, part), join(packageDirectory, part), { recursive: true });
  }
  for (const path of productionPackages()) {
    cpSync(join(root, path), join(home, path), {
      recursive: true,
      filter: (file) => !/(\/test|\.map|\.d\.[cm]?ts)$/.test(file),
    });
  }
  // Flush the binary, because its dirty page cache would count as the process's private memory.
  run("sync", node);
  if (method === "npm") {
    const gossipd = join(packageDirectory, "bin/gossipd.js");
    writeFileSync(gossipd, readFileSync(gossipd, "utf8").replace(/^#!.*/, `#!${node}`));
    const remove = (): void => rmSync(directory, { recursive: true });
    return { gossipd, node, megabytes: directorySizeBytes(directory) / 1e6, remove };
  }
  const gossipd = join(directory, "bin/gossipd");
  const launcher = readFileSync(join(root, "docker/image/gossipd.sh"), "utf8");
  const shmDirectory = mkdtempSync("/dev/shm/gossipd-cost-");
  writeFileSync(
    gossipd,
    launcher.replace(/^home=.*$/m, `home=${home}`).replace("=/dev/shm", `=${shmDirectory}`),
  );
  chmodSync(gossipd, 0o755);
  cpSync(join(root, "docker/image/start.cjs"), join(home, "start.cjs"));
  run("env", `PATH=${directory}/bin:${process.env.PATH}`, join(root, "docker/image/compile.sh"));
  return {
    gossipd,
    node,
    megabytes: directorySizeBytes(directory) / 1e6,
    remove: () => {
      for (const path of [directory, shmDirectory]) rmSync(path, { recursive: true });
    },
  };
}

/** Returns the directories that the Dockerfile's `npm ci --omit=dev --omit=optional` installs. */
function productionPackages(): string[] {
  const { packages } = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8")) as {
    packages: Record<string, { dev?: boolean; optional?: boolean; devOptional?: boolean }>;
  };
  return Object.entries(packages)
    .filter(([path, { dev, optional, devOptional }]) => path && !(dev || optional || devOptional))
    .map(([path]) => path);
}

function directorySizeBytes(directory: string): number {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name)).length)
    .reduce((sum, length) => sum + length, 0);
}
