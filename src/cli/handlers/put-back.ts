import {
  chmodSync,
  copyFileSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { systemCode } from "../../base/system-texts.js";
import {
  type ChangedFile,
  changesBetween,
  type FileState,
  type FolderState,
  isUntouched,
} from "./folder-state.js";

/** What became of the files that changed while a script ran whose changes are not to stay. */
export interface PutBack {
  readonly done: readonly string[];
  readonly left: readonly { readonly path: string; readonly reason: string }[];
  /** Folder with what stood in the place of files that others may have changed; null if there were none. */
  readonly keptIn: string | null;
}

export interface RunChanges {
  readonly before: FolderState;
  readonly after: FolderState;
  /** When the script had ended, in milliseconds since 1970. */
  readonly endedAt: number;
  /** True if the script is known to have made a change. We keep a copy of the other files. */
  readonly isOwn: (change: ChangedFile) => boolean;
}

/**
 * Makes files what they were before a script ran. Others write into the same folders: what changed after the
 * script's end is theirs and left. What changed during the run can be any program's, so that nothing is lost
 * unless the script is known to write there. Files whose content is not known are left.
 */
export function putBack({ after, before, endedAt, isOwn }: RunChanges): PutBack {
  const done: string[] = [];
  const left: { path: string; reason: string }[] = [];
  let keptIn: string | null = null;
  for (const file of changesBetween(before, after)) {
    const reason = undo(file);
    if (reason === undefined) done.push(file.path);
    else left.push({ path: file.path, reason });
  }
  return { done, left, keptIn };

  /** Puts one file back, or says why it cannot. */
  function undo(file: ChangedFile): string | undefined {
    const { change, path } = file;
    const [old, changed] = [before.get(path), after.get(path)];
    const isKnown = [old, changed].every((one) => one === undefined || one.content !== undefined);
    if (!isKnown && change !== "mode changed") return "larger than 1 MiB, or cannot be read";
    const isLate = changed !== undefined && changed.ctimeMs > endedAt;
    if (isLate || !isUntouched(path, changed)) return "changed after the script's end";
    try {
      if (changed !== undefined && change !== "mode changed" && !isOwn(file)) {
        keptIn ??= mkdtempSync(join(tmpdir(), "gossipd-kept-"));
        copyFileSync(path, join(keptIn, `${done.length}-${basename(path)}`));
      }
      replace(path, old, changed);
      return undefined;
    } catch (error) {
      const code = systemCode(error);
      if (code === undefined) throw error;
      return code === "EEXIST" ? "something else is in its place" : `cannot be put back (${code})`;
    }
  }
}

function replace(path: string, old: FileState | undefined, changed: FileState | undefined): void {
  if (old === undefined) {
    rmSync(path);
    return;
  }
  if (changed === undefined) {
    mkdirSync(dirname(path), { recursive: true });
    // Nothing that took its place is written over, nor followed.
    writeFileSync(path, old.content ?? "", { flag: "wx" });
  } else if (old.content !== undefined && changed.content?.equals(old.content) === false) {
    writeFileSync(path, old.content);
  }
  if ((lstatSync(path).mode & 0o7777) !== (old.mode & 0o7777)) chmodSync(path, old.mode & 0o7777);
}
