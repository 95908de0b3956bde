import { lruSet } from "../../base/collections.js";
import { errorMessage, OperatorError, tryOrUndefined } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { Desired, Hold, ProxyObservation } from "../model.js";
import type { Notes, Proxy } from "../proxy.js";
import { textHash } from "../text-hash.js";
import { retryPause } from "./governor.js";
import type { Round, SyncParts } from "./round.js";
import { ask, type Work } from "./work.js";

/** How long a text that failed to load is not retried. */
const rejectedFor: Millis = seconds(60);

/** Size of the LRU cache of validated config shapes. */
const maxShapes = 20;

/**
 * The file side of reconciliation. Validates, replaces and restores the config file and tracks its
 * on-disk state.
 */
export class FileChange {
  /** The file's contents as last read or written. */
  text: string | undefined;
  /** The desired state version that the file was written for. */
  version: string | undefined;
  isChecking = false;
  readonly #parts: SyncParts;
  readonly #shapes = new Map<string, true>();
  /** Hash of the contents that we last wrote or accepted unchanged. */
  #own: string | undefined;
  /** Hash of the contents that the proxy was last confirmed to serve. */
  #confirmed: string | undefined;
  #rejected: Readonly<{ hash: string; until: Instant; reason: string }> | undefined;
  #refusals = 0;

  constructor(parts: SyncParts) {
    this.#parts = parts;
    this.#own = notedText(parts.notes.read("own"));
    this.version = notedText(parts.notes.read("written"));
  }

  /** Whether the proxy is confirmed to serve the current contents. */
  get isConfirmed(): boolean {
    return this.#own === this.#confirmed;
  }

  /**
   * Returns `desired` (by default the latest) without the pools whose static servers must be
   * preserved for now.
   */
  allowed(desired = this.#parts.desired): Desired {
    return takingOver(desired, this.text, this.#parts.proxy, this.#parts.notes);
  }

  forgive(): void {
    this.#rejected = undefined;
    this.#shapes.clear();
  }

  *read(): Work<void> {
    this.text = yield* ask("read");
  }

  /**
   * Validates and writes `text`, unless the file already contains it. Throws if it cannot be
   * written.
   */
  *put(round: Round, desired: Desired, text: string): Work<void> {
    if (text !== this.text) {
      yield* this.#prepare(text);
      yield* this.#keepEdited();
      yield* ask("write");
      round.noteWritten(this.#parts.config.file);
      this.text = text;
    }
    this.#remember(text, desired.version);
    noteTaken(desired, this.#parts.notes);
  }

  /**
   * Ensures that `text` is valid before a reload, even if another program wrote it. Throws if the
   * proxy recently rejected it.
   */
  *ensureChecked(text: string): Work<void> {
    this.#refuseAgain(text);
    if (this.#shapes.has(this.#shapeOf(text))) return;
    yield* this.#prepare(text);
    yield* ask("discard");
  }

  *#prepare(text: string): Work<void> {
    const { config, counters } = this.#parts;
    this.#refuseAgain(text);
    const staged = yield* ask("stage", text);
    const shape = this.#shapeOf(text);
    if (this.#shapes.has(shape)) return;
    this.isChecking = true;
    try {
      yield* ask("check", staged, text, this.text);
    } catch (error) {
      counters.refusals += 1;
      this.#reject(text, errorMessage(error), retryPause(config.governor.retry, this.#refusals));
      this.#refusals += 1;
      yield* ask("discard");
      throw error;
    } finally {
      this.isChecking = false;
    }
    this.#refusals = 0;
    lruSet(this.#shapes, shape, true, maxShapes);
  }

  #shapeOf(text: string): string {
    return textHash(this.#parts.proxy.shape(text));
  }

  #refuseAgain(text: string): void {
    const rejected = this.#rejected;
    if (rejected === undefined || this.#parts.host.now() >= rejected.until) return;
    if (rejected.hash === textHash(text)) throw new OperatorError(rejected.reason);
  }

  /** Blocks retries of `text` for `backoff`, at most {@link rejectionTtl}. */
  #reject(text: string, reason: string, pause: Millis): void {
    const until = this.#parts.host.now() + Math.min(pause, rejectedFor);
    this.#rejected = { hash: textHash(text), until, reason };
  }

  /** Backs up manual edits in template mode, where rendering overwrites the whole file. */
  *#keepEdited(): Work<void> {
    const { config, host } = this.#parts;
    const text = this.text;
    if (config.template === undefined || text === undefined || textHash(text) === this.#own) return;
    try {
      const copy = yield* ask("keep", text);
      host.log.warn({ file: config.file, copy }, "file was edited by hand, a copy is kept");
    } catch (error) {
      const fields = { file: config.file, error: errorMessage(error) };
      host.log.warn(fields, "file was edited by hand, the copy failed");
    }
  }

  /** Records that `process` serves the current contents. */
  *confirm(process: string): Work<void> {
    this.#parts.notes.write("process", process);
    if (!this.isConfirmed) yield* this.#keepGood(this.#own);
  }

  /**
   * Assumes that a newly observed process has loaded the current file, and records the file as
   * known good, whoever wrote it.
   */
  *accept(process: string): Work<void> {
    const { notes } = this.#parts;
    if (this.text === undefined || notes.read("process") === process) return;
    notes.write("process", process);
    const hash = textHash(this.text);
    if (this.#rejected?.hash === hash) this.#rejected = undefined;
    yield* this.#keepGood(hash);
  }

  /**
   * Saves the file as the last known good version. A failure is logged and does not fail the
   * reconciliation.
   */
  *#keepGood(hash: string | undefined): Work<void> {
    try {
      yield* ask("confirm");
      this.#confirmed = hash;
    } catch (error) {
      const fields = { balancer: this.#parts.config.name, error: errorMessage(error) };
      this.#parts.host.log.warn(fields, "last good file not kept");
    }
  }

  /** Records that the proxy rejected `text` on reload. */
  reject(text: string, reason: string): void {
    this.#reject(text, reason, rejectedFor);
    this.#shapes.delete(this.#shapeOf(text));
  }

  /**
   * Rolls the managed blocks back to the last known good version and keeps unmanaged edits. Returns
   * true if the whole file now equals that version. Throws on I/O errors.
   */
  *restore(): Work<boolean> {
    const { isWhole, text } = yield* ask("restore");
    this.text = text;
    this.#remember(text, undefined);
    return isWhole;
  }

  /**
   * Returns a one-line description of external changes to the managed content, or undefined if
   * there are none.
   */
  *differs(
    desired: Desired,
    observed: ProxyObservation,
    isSettled: boolean,
  ): Work<string | undefined> {
    const { config, host } = this.#parts;
    const text = this.text;
    if (this.#own === undefined) return undefined;
    if (text === undefined) return "the file is gone";
    if (textHash(text) === this.#own) return undefined;
    if (config.template === undefined) {
      if (!isSettled) return undefined;
      if ((yield* this.#rendered(text, desired, observed)) === text) {
        host.log.info({ file: config.file }, "lines that are not ours were changed in the file");
        this.#remember(text, this.version);
        return undefined;
      }
    }
    return "the file was edited by hand";
  }

  /** Returns undefined if rendering fails. The next reconciliation reports the error. */
  *#rendered(text: string, desired: Desired, observed: ProxyObservation): Work<string | undefined> {
    try {
      return yield* ask("render", text, desired, observed);
    } catch {
      return undefined;
    }
  }

  #remember(text: string, version: string | undefined): void {
    this.#own = textHash(text);
    this.version = version;
    this.#parts.notes.write("own", this.#own);
    this.#parts.notes.write("written", version ?? null);
  }
}

function notedText(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/**
 * Removes from `desired` the pools that have had no ready member yet and whose block still contains
 * static servers, and adds a "takeover" hold for each. An operator who puts markers around existing
 * servers expects them to serve until a member is ready.
 */
export function takingOver(
  desired: Desired,
  text: string | undefined,
  proxy: Pick<Proxy, "populated">,
  notes: Pick<Notes, "read">,
): Desired {
  const awaited = desired.pools.filter((pool) => pool.awaited === true);
  if (awaited.length === 0 || text === undefined || desired.frozen) return desired;
  const taken = takenIn(notes);
  // If a pool has no block, the write reports that error later.
  const populated = tryOrUndefined(() => proxy.populated(text)) ?? new Set();
  const kept = awaited.filter(({ name }) => populated.has(name) && !taken.includes(name));
  if (kept.length === 0) return desired;
  const holds = kept.map(({ name, servers }): Hold => {
    const nodes = [...new Set(servers.map(({ node }) => node))];
    const found = nodes.length === 0 ? "no member matches it yet" : "no member of it is ready yet";
    const reason = `${found}: the servers that the file has in its place stay until one is`;
    return { pool: name, kind: "takeover", nodes, reason, until: undefined };
  });
  return {
    ...desired,
    pools: desired.pools.filter((pool) => !kept.includes(pool)),
    holds: [...desired.holds, ...holds],
  };
}

/** Records that gossipd manages the blocks of these pools from now on. */
function noteTaken({ pools }: Desired, notes: Notes): void {
  const taken = takenIn(notes);
  const fresh = pools.map(({ name }) => name).filter((name) => !taken.includes(name));
  if (fresh.length > 0) notes.write("taken", [...taken, ...fresh]);
}

function takenIn(notes: Pick<Notes, "read">): readonly unknown[] {
  const kept = notes.read("taken");
  return Array.isArray(kept) ? kept : [];
}
