import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { run } from "./programs.ts";

/** Returns the checksums of `files` in the format of md5sum and sha256sum. */
export function formatChecksums(
  algorithm: "md5" | "sha256",
  directory: string,
  files: readonly string[],
): string {
  const hash = (file: string): string =>
    createHash(algorithm)
      .update(readFileSync(join(directory, file)))
      .digest("hex");
  return files.map((file) => `${hash(file)}  ${file}\n`).join("");
}

/** Writes a file and creates its directory. */
export function writeFile(path: string, contents: string | Uint8Array, mode = 0o644): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, contents, { mode });
}

/** Makes the modes independent of the umask and of the checkout. */
export async function normalizeModes(directory: string): Promise<void> {
  await run("chmod", ["-R", "u=rwX,go=rX,a-s", directory]);
}

/** Returns the regular files under `directory`, sorted and relative to `base`. */
export function listFiles(directory: string, base: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(base, join(entry.parentPath, entry.name)))
    .sort();
}
