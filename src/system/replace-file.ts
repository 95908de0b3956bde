import {
  fchmodSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { getErrnoCode } from "../base/system-errors.js";
import { trySyscall } from "./paths.js";
import { withFileDescriptor } from "./read-text.js";
import { requiresInPlaceWrite, writeFileInPlace } from "./write-in-place.js";

/**
 * Determines the permissions of a replaced file. `owner` always sets mode 0600. `as before` keeps
 * the mode of the existing file, or uses 0600 for a new one.
 */
export type FileModePolicy = "owner" | "as before";

/**
 * Atomically replaces a file, following symlinks and preserving its owner. After a crash or a full
 * disk, the file has either the old or the new content. Throws system errors unchanged.
 */
export function replaceFile(path: string, text: string, permissions: FileModePolicy): void {
  const target = resolveTarget(path);
  const existing = statSync(target, { throwIfNoEntry: false });
  const mode = permissions === "owner" || existing === undefined ? 0o600 : existing.mode & 0o777;
  try {
    writeAndRename(target, text, 0o600, (fd) => setAttributesAndSync(fd, mode, existing));
  } catch (error) {
    if (existing === undefined || !requiresInPlaceWrite(getErrnoCode(error))) throw error;
    writeFileInPlace(target, Buffer.from(text));
    return;
  }
  // Sync the directory to make the rename durable. This is best effort, because not all file
  // systems support it.
  trySyscall(() => withFileDescriptor(openSync(dirname(target), "r"), fsyncSync));
}

/**
 * Writes a temporary file and renames it to `path`, so that readers never see partial content. The
 * umask applies to `mode`, and a symlink at `path` is replaced. The result may not survive a power
 * loss; use {@link replaceFile} for state. Throws system errors unchanged.
 */
export function writeAndRename(
  path: string,
  text: string,
  mode: number,
  beforeRename?: (fd: number) => void,
): void {
  const tempPath = `${path}.${process.pid}.tmp`;
  try {
    rmSync(tempPath, { force: true });
    withFileDescriptor(openSync(tempPath, "wx", mode), (fd) => {
      writeFileSync(fd, text);
      beforeRename?.(fd);
    });
    renameSync(tempPath, path);
  } catch (error) {
    rmSync(tempPath, { force: true });
    throw error;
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

function setAttributesAndSync(fd: number, mode: number, owner: Stats | undefined): void {
  const current = fstatSync(fd);
  if (owner !== undefined && (owner.uid !== current.uid || owner.gid !== current.gid)) {
    fchownSync(fd, owner.uid, owner.gid);
  }
  fchmodSync(fd, mode);
  fsyncSync(fd);
}
