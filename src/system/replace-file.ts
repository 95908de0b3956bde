import {
  lstatSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  type Stats,
  unlinkSync,
} from "node:fs";
import { open, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { getErrnoCode, ignoreMissingFile } from "../base/system-errors.js";
import { trySyscall } from "./paths.js";
import { requiresInPlaceWrite, writeFileInPlace } from "./write-in-place.js";
import { withWriteSlot } from "./write-slots.js";

/**
 * Determines the permissions of a replaced file. `owner` always sets mode 0600. `as before` keeps
 * the mode of the existing file, or uses 0600 for a new one.
 */
export type FileModePolicy = "owner" | "as before";

/**
 * Atomically replaces a file, following symlinks and preserving its owner. After a crash or a full
 * disk, the file has either the old or the new content. Calls for one file must not overlap. Rejects
 * with system errors unchanged.
 */
export async function replaceFile(
  path: string,
  text: string,
  permissions: FileModePolicy,
): Promise<void> {
  const target = resolveTarget(path);
  const existing = await stat(target).catch(ignoreMissingFile);
  const mode = permissions === "owner" || existing === undefined ? 0o600 : existing.mode & 0o777;
  try {
    await withWriteSlot(target, () => writeAndRename(target, text, mode, existing));
  } catch (error) {
    if (existing === undefined || !requiresInPlaceWrite(getErrnoCode(error))) throw error;
    await writeFileInPlace(target, Buffer.from(text));
    return;
  }
  await syncDirectory({ open }, dirname(target));
}

/**
 * Fsyncs a directory so that a rename survives a crash. This is best effort, because some systems
 * cannot open or sync directories.
 */
export async function syncDirectory(
  disk: { readonly open: typeof open },
  path: string,
): Promise<void> {
  try {
    const handle = await disk.open(path, "r");
    await withWriteSlot(`${path}/.`, () => handle.sync().finally(() => handle.close()));
  } catch (error) {
    if (getErrnoCode(error) === undefined) throw error;
  }
}

/**
 * Deletes the temporary files that {@link replaceFile} left next to `path` when a process crashed.
 * They may contain secrets that have since been removed from the file. This is best effort, because
 * the directory may be read-only.
 */
export function removeLeftoverTemporaryFiles(path: string): void {
  const target = trySyscall(() => resolveTarget(path)) ?? path;
  const [directory, prefix] = [dirname(target), `${basename(target)}.`];
  for (const name of trySyscall(() => readdirSync(directory)) ?? []) {
    if (name.startsWith(prefix) && /^\d+\.tmp$/.test(name.slice(prefix.length)))
      trySyscall(() => unlinkSync(join(directory, name)));
  }
}

/**
 * Resolves symlinks, including a dangling one, so that the target is replaced instead of the link.
 */
function resolveTarget(path: string): string {
  try {
    return realpathSync(path);
  } catch (error) {
    if (getErrnoCode(error) !== "ENOENT") throw error;
    const entry = lstatSync(path, { throwIfNoEntry: false });
    return entry?.isSymbolicLink() ? resolve(dirname(path), readlinkSync(path)) : path;
  }
}

async function writeAndRename(
  path: string,
  text: string,
  mode: number,
  owner: Stats | undefined,
): Promise<void> {
  const tempPath = `${path}.${process.pid}.tmp`;
  try {
    await rm(tempPath, { force: true });
    const file = await open(tempPath, "wx", 0o600);
    try {
      await file.writeFile(text);
      const created = await file.stat();
      if (owner !== undefined && (owner.uid !== created.uid || owner.gid !== created.gid))
        await file.chown(owner.uid, owner.gid);
      await file.chmod(mode);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(tempPath, path);
  } catch (error) {
    await rm(tempPath, { force: true });
    throw error;
  }
}
