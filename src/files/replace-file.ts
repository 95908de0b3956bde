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
import { systemCode } from "../base/system-texts.js";
import { unlessRefused } from "../system/paths.js";
import { isOnlyInPlace, rewriteFile } from "./in-place.js";
import { withFile } from "./read-text.js";

/** Whose a replaced file is: the owner's alone, or whose it was before if there was one. */
export type Permissions = "owner" | "as before";

/**
 * Replaces a file, or the one behind a link: a crash or a full disk leaves the old text or the new one. It
 * keeps its owner. Throws the error of the system.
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
    if (before === undefined || !isOnlyInPlace(systemCode(error))) throw error;
    rewriteFile(target, Buffer.from(text));
    return;
  }
  // So that the new name outlasts a crash; where folders cannot be opened or synced, it may not.
  unlessRefused(() => withFile(openSync(dirname(target), "r"), fsyncSync));
}

/** The file behind a link, so that the link stays, even if that file is gone. */
function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch (error) {
    if (systemCode(error) !== "ENOENT") throw error;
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
