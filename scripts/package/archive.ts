import { join } from "node:path";
import { listFiles, normalizeModes } from "./files.ts";
import { createLayout } from "./layout.ts";
import { manifest } from "./npm-package.ts";
import { run } from "./programs.ts";
import type { Runtime } from "./runtime.ts";

/** Builds the archive for /usr/local in `directory`, and returns its path. */
export async function buildArchive(runtime: Runtime, directory: string): Promise<string> {
  const root = join(directory, "archive");
  await createLayout(runtime, root, "/usr/local");
  await normalizeModes(root);
  const file = join(directory, `gossipd-${manifest.version}-linux-${runtime.architecture}.tar.gz`);
  const epoch = process.env.SOURCE_DATE_EPOCH;
  await run("tar", [
    ...["--create", "--gzip", "--file", file, "--directory", root],
    ...["--sort=name", "--owner=0", "--group=0", "--numeric-owner"],
    ...(epoch ? [`--mtime=@${epoch}`] : []),
    // Shared directories such as bin have no entry, so that unpacking does not change their owner
    // or mode, or replace one that is a symbolic link.
    ...["bin/gossipd", "lib/gossipd", ...listFiles(join(root, "share"), root)],
  ]);
  return file;
}
