import {
  appendFileSync,
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  openSync,
  readFileSync,
  statSync,
} from "node:fs";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import { asideName } from "../../files/aside.js";
import { withoutMark } from "../../files/file-text.js";
import { replaceFile } from "../../files/replace-file.js";
import { askingSystem, DiskTrouble, reasonOfRefusal } from "../../system/system-errors.js";
import { isOfLaterRelease, type JournalLine, parseJournalLine } from "./journal-lines.js";

/** What is appended before the file is written anew and shorter; at most twice what it then had, if that is more. */
const leastGrowth = 1_048_576;

/** After a write that failed the next one is tried so much later. */
const retryInterval: Millis = seconds(5);

export interface JournalFileParts {
  readonly path: string;
  readonly log: Log;
  readonly now: () => Instant;
  /** All that the file should hold, when it is written anew. */
  readonly wholeText: () => string;
}

/**
 * The journal's file: JSON lines, readable by the owner alone. Each line is in the file before the agent
 * goes on, so that the next one reads it wherever this one ends; only a machine that loses its power may
 * lose the last ones.
 */
export class JournalFile {
  readonly #parts: JournalFileParts;
  /** While it is on, the file lacks lines. */
  readonly #trouble: DiskTrouble;
  #file: number | undefined;
  /** Bytes since the file was written anew, and then. */
  #appended = 0;
  #base = 0;
  #retryAt: Instant = 0;

  /** Writes the file anew. Throws {@link OperatorError} if that cannot be done. */
  constructor(parts: JournalFileParts) {
    this.#parts = parts;
    this.#trouble = new DiskTrouble(parts.log, parts.path, {
      begins: "handler journal is not written",
      ends: "handler journal is written again",
    });
    askingSystem(`-handler-journal ${parts.path}`, () => this.#rewrite());
  }

  /** A disk that takes nothing does not disturb the agent: what it missed is written later. */
  append(line: string): void {
    const { now } = this.#parts;
    const lacksLines = this.#trouble.isOn;
    if (lacksLines && now() < this.#retryAt) return;
    const isWritten = this.#trouble.attempt(() => {
      this.#appended += line.length;
      if (lacksLines || this.#appended > Math.max(leastGrowth, this.#base)) this.#rewrite();
      else if (this.#file !== undefined) appendFileSync(this.#file, line);
    });
    if (!isWritten) this.#retryAt = now() + retryInterval;
  }

  close(): void {
    if (this.#trouble.isOn) this.#trouble.attempt(() => this.#rewrite());
    this.#closeFile();
  }

  #rewrite(): void {
    const { path, wholeText } = this.#parts;
    const text = wholeText();
    replaceFile(path, text, "owner");
    this.#closeFile();
    this.#file = openSync(path, "a", 0o600);
    this.#base = text.length;
    this.#appended = 0;
  }

  #closeFile(): void {
    if (this.#file !== undefined) closeSync(this.#file);
    this.#file = undefined;
  }
}

/**
 * The lines of a journal; none if there is no file. What cannot be read, as the last line of an agent that
 * was killed while it wrote, is left out. One of a later release is kept aside; undefined if that cannot be
 * done, and the file is to be left alone. Throws {@link OperatorError} if it is no journal.
 */
export function readJournal(path: string, log: Log): readonly JournalLine[] | undefined {
  const text = askingSystem(`-handler-journal ${path}`, () => {
    const isThere = statSync(path, { throwIfNoEntry: false }) !== undefined;
    return isThere ? withoutMark(readFileSync(path)).toString("utf8") : "";
  });
  const lines = text.split("\n").filter((line) => line !== "");
  if (isOfLaterRelease(lines[0] ?? "")) return keepAside(path, log) ? [] : undefined;
  const parsed = lines.flatMap((line) => parseJournalLine(line) ?? []);
  if (text !== "" && parsed[0]?.kind !== "head") {
    throw new OperatorError(
      `-handler-journal ${path}: this file is no journal of ours, and it is left alone; name another one, or remove it`,
    );
  }
  return parsed;
}

/** Copied, as the file may be mounted by itself, and another one cannot take its place then. */
function keepAside(path: string, log: Log): boolean {
  try {
    const kept = asideName(path, (name) => !existsSync(name));
    copyFileSync(path, kept, constants.COPYFILE_EXCL);
    log.warn({ path, kept }, "handler journal of a later release kept aside, a new one is begun");
    return true;
  } catch (error) {
    const reason = reasonOfRefusal(error);
    log.error({ path, reason }, "handler journal of a later release left alone, runs are not kept");
    return false;
  }
}
