import { computeBackoff } from "../../base/backoff.js";
import { setLruEntry } from "../../base/collections.js";
import { getErrorMessage, OperatorError } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import { joinBlockLines } from "../block-contents.js";
import type { DesiredState, ProxyObservation } from "../model.js";
import type { ProxyDriver } from "../proxy.js";
import { hashText } from "../text-hash.js";
import { type Coroutine, runBalancerTask } from "./coroutine.js";
import type { ReconcileRecorder, ReconcilerContext } from "./reconcile-run.js";
import { StaticServerAdopter } from "./static-server-adopter.js";

/** Maximum time to wait before retrying a config that the proxy rejected. */
const rejectionTtl: Millis = seconds(60);

/**
 * Size of the LRU cache of config structures (see {@link ProxyDriver.shape}) that passed
 * validation.
 */
const maxShapes = 20;

/** State store key for the hash of the managed blocks that were last written. */
const blocksKey = "blocks";

/**
 * Manages the proxy's config file during reconciliation. Validates, replaces and restores the file
 * and tracks its on-disk state.
 */
export class ManagedConfigFile {
  readonly adopter: StaticServerAdopter;
  /** The desired state version that the file was written for. */
  version: string | undefined;
  isValidating = false;
  readonly #ctx: ReconcilerContext;
  #text: string | undefined;
  readonly #validatedShapes = new Map<string, true>();
  /** Hash of the contents that we last wrote or accepted unchanged. */
  #managedHash: string | undefined;
  /** Hash of the contents that the proxy was last confirmed to serve. */
  #confirmedHash: string | undefined;
  #rejected: Readonly<{ hash: string; until: Instant; reason: string }> | undefined;
  #validationFailures = 0;
  /** Whether the operator has changed the static servers since the last known good version. */
  #hasStaticEdits = false;
  /** Whether another program has changed any line of a managed block since the last confirmation. */
  #hasBlockEdits = false;

  constructor(ctx: ReconcilerContext) {
    this.#ctx = ctx;
    this.adopter = new StaticServerAdopter(ctx);
    this.#managedHash = asString(ctx.stateStore.read("own"));
    this.version = asString(ctx.stateStore.read("written"));
  }

  /** The file's contents as last read or written. */
  get text(): string | undefined {
    return this.#text;
  }

  /** Whether the proxy is confirmed to serve the current contents. */
  get isConfirmed(): boolean {
    return this.#managedHash === this.#confirmedHash;
  }

  /** Returns `desired` (by default the latest) combined with the file's static servers. */
  effectiveDesired(desired = this.#ctx.desired): DesiredState {
    return this.adopter.apply(desired);
  }

  clearFailures(): void {
    this.#rejected = undefined;
    this.#validatedShapes.clear();
  }

  *read(): Coroutine<void> {
    const text = yield* runBalancerTask("read");
    if (text !== undefined && text !== this.#text && this.#changesBlocks(text))
      this.#hasBlockEdits = true;
    const before = this.adopter.staticLines;
    this.#setText(text);
    if (this.adopter.staticLines !== before) this.#hasStaticEdits = true;
    yield* this.adopter.resolveHostNames();
  }

  /** Returns true if the managed blocks in `text` are known to differ from those last written. */
  #changesBlocks(text: string): boolean {
    const written = asString(this.#ctx.stateStore.read(blocksKey));
    return written !== undefined && written !== this.#hashBlocks(text);
  }

  /** Returns null if the file is generated from a template or lacks a block. */
  #hashBlocks(text: string): string | null {
    const { pools, template } = this.#ctx.config;
    const names = pools.map(({ name }) => name);
    const lines = template === undefined ? joinBlockLines(text, names) : undefined;
    return lines === undefined ? null : hashText(lines);
  }

  /**
   * Validates and writes `text`, unless the file already contains it. Throws if it cannot be
   * written.
   */
  *write(run: ReconcileRecorder, desired: DesiredState, text: string): Coroutine<void> {
    this.adopter.prepareWrite(desired);
    if (text !== this.text) {
      yield* this.#stageAndValidate(text);
      yield* this.#backUpManualEdits();
      yield* runBalancerTask("write");
      run.recordWrite(this.#ctx.config.file);
      this.#setText(text);
    }
    this.#recordWritten(text, desired.version);
    this.adopter.finishWrite(desired);
  }

  /**
   * Ensures that `text` is valid before a reload, even if another program wrote it. Throws if the
   * proxy recently rejected it.
   */
  *ensureValidated(text: string): Coroutine<void> {
    this.#throwIfRejected(text);
    if (this.#validatedShapes.has(this.#hashShape(text))) return;
    yield* this.#stageAndValidate(text);
    yield* runBalancerTask("discard");
  }

  *#stageAndValidate(text: string): Coroutine<void> {
    const { config, counters } = this.#ctx;
    this.#throwIfRejected(text);
    const staged = yield* runBalancerTask("stage", text);
    const shape = this.#hashShape(text);
    if (this.#validatedShapes.has(shape)) return;
    this.isValidating = true;
    try {
      yield* runBalancerTask("check", staged, text, this.text);
    } catch (error) {
      counters.refusals += 1;
      this.#markRejected(
        text,
        getErrorMessage(error),
        computeBackoff(config.governor.retry, this.#validationFailures),
      );
      this.#validationFailures += 1;
      yield* runBalancerTask("discard");
      throw error;
    } finally {
      this.isValidating = false;
    }
    this.#validationFailures = 0;
    setLruEntry(this.#validatedShapes, shape, true, maxShapes);
  }

  #hashShape(text: string): string {
    return hashText(this.#ctx.proxy.shape(text));
  }

  #throwIfRejected(text: string): void {
    const rejected = this.#rejected;
    if (rejected === undefined || this.#ctx.host.now() >= rejected.until) return;
    if (rejected.hash === hashText(text)) throw new OperatorError(rejected.reason);
  }

  /** Prevents `text` from being retried for `backoff` ms, capped at {@link rejectionTtl}. */
  #markRejected(text: string, reason: string, backoff: Millis): void {
    const until = this.#ctx.host.now() + Math.min(backoff, rejectionTtl);
    this.#rejected = { hash: hashText(text), until, reason };
  }

  /** Backs up manual edits in template mode, where rendering overwrites the whole file. */
  *#backUpManualEdits(): Coroutine<void> {
    const { config, host } = this.#ctx;
    const text = this.text;
    if (config.template === undefined || text === undefined || hashText(text) === this.#managedHash)
      return;
    try {
      const copy = yield* runBalancerTask("keep", text);
      host.log.warn(
        { file: config.file, copy },
        "config file was edited externally; saved a backup",
      );
    } catch (error) {
      const fields = { file: config.file, error: getErrorMessage(error) };
      host.log.warn(fields, "config file was edited externally; failed to save a backup");
    }
  }

  /** Records that `process` serves the current contents. */
  *confirm(process: string): Coroutine<void> {
    this.#ctx.stateStore.write("process", process);
    this.adopter.confirm();
    if (this.isConfirmed) this.#hasBlockEdits = false;
    else yield* this.#saveLastGood(this.#managedHash);
  }

  /**
   * Assumes that a newly observed process has loaded the current file, and records the file as
   * known good, whoever wrote it.
   */
  *acceptNewProcess(process: string): Coroutine<void> {
    const { stateStore } = this.#ctx;
    if (this.text === undefined || stateStore.read("process") === process) return;
    stateStore.write("process", process);
    const hash = hashText(this.text);
    if (this.#rejected?.hash === hash) this.#rejected = undefined;
    yield* this.#saveLastGood(hash);
  }

  /**
   * Saves the file as the last known good version. A failure is logged and does not fail the
   * reconciliation.
   */
  *#saveLastGood(hash: string | undefined): Coroutine<void> {
    try {
      yield* runBalancerTask("confirm");
      this.#confirmedHash = hash;
      this.#hasStaticEdits = false;
      this.#hasBlockEdits = false;
    } catch (error) {
      const fields = { balancer: this.#ctx.config.name, error: getErrorMessage(error) };
      this.#ctx.host.log.warn(fields, "failed to back up last known-good config");
    }
  }

  /** Records that the proxy rejected `text` on reload. */
  reject(text: string, reason: string): void {
    this.#markRejected(text, reason, rejectionTtl);
    this.#validatedShapes.delete(this.#hashShape(text));
  }

  /**
   * Rolls the managed blocks back to the last known good version and keeps unmanaged edits. Returns
   * true if the whole file now equals that version. Does nothing if the operator has edited a block
   * since. Throws on I/O errors.
   */
  *restore(): Coroutine<boolean> {
    // The backup is older than the operator's edit, and restoring it would revert that edit.
    if (this.#hasStaticEdits || this.#hasBlockEdits) return false;
    const { isWhole, text } = yield* runBalancerTask("restore");
    this.#setText(text);
    this.#recordWritten(text, undefined);
    return isWhole;
  }

  /**
   * Returns a one-line description of external changes to the managed content, or undefined if
   * there are none.
   */
  *detectDrift(
    desired: DesiredState,
    observed: ProxyObservation,
    isSettled: boolean,
  ): Coroutine<string | undefined> {
    const { config, host } = this.#ctx;
    const text = this.text;
    if (this.#managedHash === undefined) return undefined;
    if (text === undefined) return "the config file is missing";
    if (hashText(text) === this.#managedHash) return undefined;
    if (this.#hasStaticEdits) return "the static servers were edited";
    if (config.template === undefined) {
      if (!isSettled) return undefined;
      if ((yield* this.#tryRender(text, desired, observed)) === text) {
        host.log.info({ file: config.file }, "config file changed outside the managed blocks");
        this.#recordWritten(text, this.version);
        return undefined;
      }
    }
    return "the config file was edited externally";
  }

  /** Returns undefined if rendering fails. The next reconciliation reports the error. */
  *#tryRender(
    text: string,
    desired: DesiredState,
    observed: ProxyObservation,
  ): Coroutine<string | undefined> {
    try {
      return yield* runBalancerTask("render", text, desired, observed);
    } catch {
      return undefined;
    }
  }

  #setText(text: string | undefined): void {
    this.#text = text;
    this.adopter.setText(text);
  }

  #recordWritten(text: string, version: string | undefined): void {
    const hash = hashText(text);
    if (hash !== this.#managedHash) this.#ctx.stateStore.write(blocksKey, this.#hashBlocks(text));
    this.#managedHash = hash;
    this.version = version;
    this.#ctx.stateStore.write("own", this.#managedHash);
    this.#ctx.stateStore.write("written", version ?? null);
  }
}

function asString(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}
