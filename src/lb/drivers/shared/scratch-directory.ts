import { chmod, chown, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Credentials } from "../../../system/trust.js";

/**
 * Calls `use` with a temporary directory for the input of a program that runs as `user`, or as this
 * process's user by default. That user can read the directory but cannot change its entries.
 */
export async function withScratchDirectory<T>(
  user: Credentials | undefined,
  use: (directory: string) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), "gossipd-check-"));
  try {
    if (user !== undefined) await chmod(directory, 0o755);
    return await use(directory);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Creates a file that only `user` can read, and returns its path. */
export async function writeScratchFile(
  path: string,
  contents: string | Buffer,
  user: Credentials | undefined,
): Promise<string> {
  await writeFile(path, contents, { mode: 0o600, flag: "wx" });
  if (user !== undefined) await chown(path, user.uid, user.gid);
  return path;
}
