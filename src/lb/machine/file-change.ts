import { setNewest } from "../../base/collections.js";
import { OperatorError, reasonOf, unlessFault } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { Desired, Hold, ProxyObservation } from "../model.js";
import type { Notes, Proxy } from "../proxy.js";
import { textHash } from "../text-hash.js";
import { retryPause } from "./governor.js";
import type { Round, SyncParts } from "./round.js";
import { ask, type Work } from "./work.js";

/** A text that could not be loaded is not tried again for so long, if nothing else changes. */
const rejectedFor: Millis = seconds(60);

/** So many shapes of texts are known to be right; the oldest is forgotten first. */
const maxShapes = 20;

/** The half of a round that is about the file: checked, replaced, put back, and what is known of it. */
export class FileChange {
  /** As it was read or written last. */
  text: string | undefined;
  /** The version that it was written for. */
  version: string | undefined;
  isChecking = false;
  readonly #parts: SyncParts;
  readonly #shapes = new Map<string, true>();
  /** A hash of what we wrote, or found and left as it was. */
  #own: string | undefined;
  /** A hash of what the proxy was seen to serve. */
  #confirmed: string | undefined;
  #rejected: Readonly<{ hash: string; until: Instant; reason: string }> | undefined;
  #refusals = 0;

  constructor(parts: SyncParts) {
    this.#parts = parts;
    this.#own = notedText(parts.notes.read("own"));
    this.version = notedText(parts.notes.read("written"));
  }

  /** The file was seen to be served as it is. */
  get isConfirmed(): boolean {
    return this.#own === this.#confirmed;
  }

  /** A desired state, by default the newest, as far as the file lets us. */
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

  /** Has `text` checked and writes it, unless the file has it already. Throws if it is not written. */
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

  /** A text that another program wrote is not loaded unseen, and none that the proxy refused a moment ago. */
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
      this.#reject(text, reasonOf(error), retryPause(config.governor.retry, this.#refusals));
      this.#refusals += 1;
      yield* ask("discard");
      throw error;
    } finally {
      this.isChecking = false;
    }
    this.#refusals = 0;
    setNewest(this.#shapes, shape, true, maxShapes);
  }

  #shapeOf(text: string): string {
    return textHash(this.#parts.proxy.shape(text));
  }

  #refuseAgain(text: string): void {
    const rejected = this.#rejected;
    if (rejected === undefined || this.#parts.host.now() >= rejected.until) return;
    if (rejected.hash === textHash(text)) throw new OperatorError(rejected.reason);
  }

  /** It is not tried again for a while. */
  #reject(text: string, reason: string, pause: Millis): void {
    const until = this.#parts.host.now() + Math.min(pause, rejectedFor);
    this.#rejected = { hash: textHash(text), until, reason };
  }

  /** A template makes the whole file: what an operator wrote there by hand would be gone. */
  *#keepEdited(): Work<void> {
    const { config, host } = this.#parts;
    const text = this.text;
    if (config.template === undefined || text === undefined || textHash(text) === this.#own) return;
    try {
      const copy = yield* ask("keep", text);
      host.log.warn({ file: config.file, copy }, "file was edited by hand, a copy is kept");
    } catch (error) {
      const fields = { file: config.file, error: reasonOf(error) };
      host.log.warn(fields, "file was edited by hand, the copy failed");
    }
  }

  /** This process serves what is in the file. */
  *confirm(process: string): Work<void> {
    this.#parts.notes.write("process", process);
    if (!this.isConfirmed) yield* this.#keepGood(this.#own);
  }

  /**
   * A process that was not seen before has loaded the file that is there: what the proxy serves is true, however it
   * came there.
   */
  *accept(process: string): Work<void> {
    const { notes } = this.#parts;
    if (this.text === undefined || notes.read("process") === process) return;
    notes.write("process", process);
    const hash = textHash(this.text);
    if (this.#rejected?.hash === hash) this.#rejected = undefined;
    yield* this.#keepGood(hash);
  }

  /** The round does not fail if the disk takes no copy. */
  *#keepGood(hash: string | undefined): Work<void> {
    try {
      yield* ask("confirm");
      this.#confirmed = hash;
    } catch (error) {
      const fields = { balancer: this.#parts.config.name, error: reasonOf(error) };
      this.#parts.host.log.warn(fields, "last good file not kept");
    }
  }

  /** The proxy refuses to load `text`. */
  reject(text: string, reason: string): void {
    this.#reject(text, reason, rejectedFor);
    this.#shapes.delete(this.#shapeOf(text));
  }

  /**
   * Puts our part of the file back as it was when the proxy took it; what others wrote stays. Says whether the
   * whole is now as it was. Throws if the disk does not let it.
   */
  *restore(): Work<boolean> {
    const { isWhole, text } = yield* ask("restore");
    this.text = text;
    this.#remember(text, undefined);
    return isWhole;
  }

  /** How another program or the operator changed what is ours in the file, in one line; undefined: not at all. */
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

  /** undefined if it cannot be rendered: the next round says why. */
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
 * What of `desired` may be done to the file as it is. A pool that no member has served yet is left alone if there
 * are servers in its place that are not ours: an operator who puts the markers around them wants them to serve
 * until then.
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
  // None if the file has no place for a pool: the round that writes it says so.
  const populated = unlessFault(() => proxy.populated(text)) ?? new Set();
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

/** What is in the place of these pools is ours from now on. */
function noteTaken({ pools }: Desired, notes: Notes): void {
  const taken = takenIn(notes);
  const fresh = pools.map(({ name }) => name).filter((name) => !taken.includes(name));
  if (fresh.length > 0) notes.write("taken", [...taken, ...fresh]);
}

function takenIn(notes: Pick<Notes, "read">): readonly unknown[] {
  const kept = notes.read("taken");
  return Array.isArray(kept) ? kept : [];
}
