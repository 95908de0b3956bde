import { OperatorError } from "../../base/errors.js";
import type { Preview } from "../host.js";
import type { Desired, ProxyObservation } from "../model.js";
import { reasonLine } from "../values.js";
import { FileChange } from "./file-change.js";
import { Reloader } from "./reloader.js";
import type { Round, RoundResult, SyncParts } from "./round.js";
import { type Steered, Steering } from "./steering.js";
import { ask, type Work } from "./work.js";

/**
 * Maximum number of update cycles per reconciliation. Adding thousands of servers takes several.
 */
const maxLooks = 40;

/** Maximum number of times that the same plan is tried before the reconciliation fails. */
const maxSame = 2;

/**
 * Reconciles one proxy with the desired state as a transaction: it writes the file, updates the
 * proxy, verifies the result and rolls back on failure.
 */
export class Sync {
  readonly file: FileChange;
  readonly steering: Steering;
  /** The desired state version that the proxy was last confirmed to serve in full. */
  applied: string | undefined;
  readonly #parts: SyncParts;
  readonly #reloader: Reloader;
  #isPassing = false;
  #isWaiting = false;
  /** The desired, on-disk and live state at the last check that found nothing to do. */
  #quiet: readonly unknown[] = [];
  #hasDrifted = false;

  constructor(parts: SyncParts) {
    this.#parts = parts;
    this.file = new FileChange(parts);
    this.steering = new Steering(parts, this.file);
    this.#reloader = new Reloader(parts, this.file, this.steering);
  }

  /**
   * Whether the reconciliation is in a slow phase (validation or reload) that updates no servers.
   */
  get isBusy(): boolean {
    return this.#reloader.isReloading || this.file.isChecking;
  }

  /** Clears cached failures so that they are retried, at the operator's request. */
  forgive(): void {
    this.#quiet = [];
    this.file.forgive();
  }

  /** Runs one reconciliation. Never throws. */
  *pass(round: Round): Work<RoundResult> {
    const { config, counters, desired, host } = this.#parts;
    counters.passes += 1;
    round.version = desired.version;
    this.#isPassing = true;
    this.steering.hasFailed = false;
    this.steering.lookAgain = undefined;
    try {
      return yield* this.#transact(round, desired);
    } catch (error) {
      counters.failures += 1;
      this.steering.hasFailed = true;
      if (!(error instanceof OperatorError)) {
        host.log.error({ balancer: config.name, error }, "round of the balancer broke");
      }
      // Still apply what the old file allows, so that an error in the new file does not block
      // server removals.
      yield* this.steering.rescue(round);
      return { kind: "failed", reason: reasonLine(error) };
    } finally {
      this.#isPassing = false;
    }
  }

  /**
   * Returns a one-line description of any drift. Returns undefined if a reconciliation has started
   * in the meantime, because that detects drift itself. Never throws.
   */
  *look(): Work<string | undefined> {
    try {
      const observed = yield* this.steering.glance();
      if (this.#isPassing) return undefined;
      yield* this.file.read();
      return yield* this.#differs(observed);
    } catch (error) {
      return reasonLine(error);
    }
  }

  /**
   * Returns what a reconciliation would do now. Throws OperatorError if the file cannot be
   * rendered.
   */
  *preview(): Work<Preview> {
    const { name: balancer, file } = this.#parts.config;
    yield* this.file.read();
    const observation = yield* this.steering.observe();
    const before = this.file.text;
    const desired = this.file.allowed();
    const after = yield* ask("render", before, desired, observation);
    const plan = this.steering.plan(desired, after, observation);
    return { balancer, file, before, after, desired, plan, observation };
  }

  *#transact(round: Round, wanted: Desired): Work<RoundResult> {
    const { file, steering } = this;
    if (wanted.frozen) {
      yield* steering.observe();
      return { kind: "frozen" };
    }
    yield* this.#reloader.payDebts(wanted);
    const observed = yield* steering.observe();
    yield* file.read();
    const desired = file.allowed(wanted);
    yield* this.#differs(observed);
    if (observed.trouble === undefined && observed.isOutdated !== true) {
      yield* file.accept(observed.process);
    }
    if (this.#isQuiet(desired) && this.#parts.config.template === undefined) {
      this.#hasDrifted = false;
      steering.record.confirm(desired, observed);
      return { kind: "confirmed", waits: [], lookAgain: undefined };
    }
    yield* steering.rescue(undefined, { version: desired.version, process: observed.process });
    const text = yield* ask("render", file.text, desired, observed);
    if (this.#parts.config.dryRun) return this.#wouldDo(desired, text, observed);
    yield* file.put(round, desired, text);
    return yield* this.#apply(round, desired, text);
  }

  #wouldDo(desired: Desired, text: string, observed: ProxyObservation): RoundResult {
    const plan = this.steering.plan(desired, text, observed);
    const what = text === this.file.text ? [] : ["write the file"];
    what.push(...plan.steps.map(({ words }) => words));
    if (plan.reload !== undefined) what.push(`reload: ${plan.reload}`);
    return { kind: "dry run", what };
  }

  /** Updates the proxy repeatedly until an observation shows that it is in sync. */
  *#apply(round: Round, desired: Desired, text: string): Work<RoundResult> {
    const planned = new Map<string, number>();
    for (let look = 0; look < maxLooks; look += 1) {
      const seen = yield* this.steering.step(round, desired);
      const { goal, observed, plan } = seen;
      this.steering.process = observed.process;
      if (plan.steps.length === 0 && plan.reload === undefined) {
        this.steering.record.confirm(desired, observed);
        return yield* this.#confirmed(round, seen, goal === desired);
      }
      const words = [...plan.steps.map((step) => step.words), plan.reload ?? []].flat().join("; ");
      const times = (planned.get(words) ?? 0) + 1;
      if (times > maxSame) throw new OperatorError(`the proxy does not take it: ${words}`);
      planned.set(words, times);
      if (plan.reload === undefined) continue;
      const wait = yield* this.#reloader.reload(round, seen, plan.reload, text);
      if (wait === undefined) continue;
      this.#isWaiting = true;
      return { kind: "waiting", what: `reload: ${plan.reload}`, ...wait };
    }
    throw new OperatorError(`the proxy did not settle within ${maxLooks} looks`);
  }

  *#confirmed(round: Round, { observed, plan }: Steered, isWhole: boolean): Work<RoundResult> {
    const { governor, counters, host, config } = this.#parts;
    governor.settled();
    yield* this.file.confirm(observed.process);
    if (round.didSomething) counters.changes += 1;
    this.#hasDrifted = false;
    this.#isWaiting = plan.waits.length > 0;
    if (isWhole) this.applied = round.version;
    host.log.debug({ balancer: config.name, version: round.version }, "balancer in step");
    return { kind: "confirmed", waits: plan.waits, lookAgain: plan.lookAgain };
  }

  /**
   * Returns a one-line description of any drift. Drift is counted and logged only once until the
   * proxy is back in sync.
   */
  *#differs(observed: ProxyObservation): Work<string | undefined> {
    if (observed.trouble !== undefined) return observed.trouble;
    const { config, counters, host } = this.#parts;
    const desired = this.file.allowed();
    const isSettled = this.applied === desired.version && !this.#isWaiting;
    let what = yield* this.file.differs(desired, observed, isSettled);
    const known = this.steering.process ?? observed.process;
    if (observed.process !== known) what ??= "another process of the proxy serves";
    if (what === undefined && isSettled) {
      what = this.#strays(desired, observed);
      // Unmanaged edits that are not loaded yet need a reconciliation, but do not count as drift.
      if (!this.file.isConfirmed) return what;
    }
    if (what === undefined || this.#hasDrifted) return what;
    this.#hasDrifted = true;
    counters.drift += 1;
    host.log.warn({ balancer: config.name, drift: what }, "balancer has drifted, it is repaired");
    return what;
  }

  #strays(desired: Desired, observed: ProxyObservation): string | undefined {
    const text = this.file.text;
    if (text === undefined || this.#isQuiet(desired)) return undefined;
    const { steps, reload } = this.steering.plan(desired, text, observed);
    const first = steps[0]?.words ?? reload;
    if (first !== undefined) return `the proxy was changed: ${first} is to be done`;
    this.#quiet = [desired, text, this.steering.observed];
    return undefined;
  }

  /** Returns true if nothing has changed since the last check that found nothing to do. */
  #isQuiet(desired: Desired): boolean {
    const looked = [desired, this.file.text, this.steering.observed];
    return looked.every((one, index) => one === this.#quiet[index]);
  }
}
