import {
  fchmodSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  lstatSync,
  openSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, resolve } from "node:path";
import { errnoCode } from "../base/system-texts.js";
import { unlessRefused } from "../system/paths.js";
import { isOnlyInPlace, rewriteFile } from "./in-place.js";
import { withFile } from "./read-text.js";

/**
 * The mode of a replaced file: always 0600 (`owner`), or that of the existing file if there is one
 * (`as before`).
 */
export type Permissions = "owner" | "as before";

/**
 * Atomically replaces a file, following symlinks and preserving its owner. After a crash or a full
 * disk, the file has either the old or the new content. Throws system errors unchanged.
 */
export function replaceFile(path: string, text: string, permissions: Permissions): void {
  const target = realPath(path);
  const before = statSync(target, { throwIfNoEntry: false });
  const mode = permissions === "owner" || before === undefined ? 0o600 : before.mode & 0o777;
  const temporary = `${target}.${process.pid}.tmp`;
  try {
    rmSync(temporary, { force: true });
    withFile(openSync(temporary, "wx", 0o600), (file) => fill(file, text, mode, before));
    renameSync(temporary, target);
  } catch (error) {
    rmSync(temporary, { force: true });
    if (before === undefined || !isOnlyInPlace(errnoCode(error))) throw error;
    rewriteFile(target, Buffer.from(text));
    return;
  }
  // Sync the directory to make the rename durable. This is best effort, because not all file
  // systems support it.
  unlessRefused(() => withFile(openSync(dirname(target), "r"), fsyncSync));
}

/**
 * Resolves symlinks, including a dangling one, so that the target is replaced instead of the link.
 */
function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch (error) {
    if (errnoCode(error) !== "ENOENT") throw error;
    const entry = lstatSync(path, { throwIfNoEntry: false });
    return entry?.isSymbolicLink() ? resolve(dirname(path), readlinkSync(path)) : path;
  }
}

function fill(file: number, text: string, mode: number, owner: Stats | undefined): void {
  writeFileSync(file, text);
  const own = fstatSync(file);
  if (owner !== undefined && (owner.uid !== own.uid || owner.gid !== own.gid)) {
    fchownSync(file, owner.uid, owner.gid);
  }
  fchmodSync(file, mode);
  fsyncSync(file);
}
