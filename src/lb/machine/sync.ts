import { OperatorError } from "../../base/errors.js";
import type { Preview } from "../host.js";
import type { Desired, ProxyObservation } from "../model.js";
import { reasonLine } from "../values.js";
import { FileChange } from "./file-change.js";
import { Reloader } from "./reloader.js";
import type { Round, RoundResult, SyncParts } from "./round.js";
import { type Steered, Steering } from "./steering.js";
import { ask, type Work } from "./work.js";

/** A round looks at most so often whether the proxy has taken its steps: servers by the thousand come in several steps. */
const maxLooks = 40;

/** A round plans the same steps at most so often; then the proxy counts as one that refuses them. */
const maxSame = 2;

/**
 * Brings one proxy from what it serves to what it should serve, as a transaction: the file first, then the
 * proxy, then a look whether it really is so; what fails is rolled back.
 */
export class Sync {
  readonly file: FileChange;
  readonly steering: Steering;
  /** The version that the proxy was last seen to serve wholly. */
  applied: string | undefined;
  readonly #parts: SyncParts;
  readonly #reloader: Reloader;
  #isPassing = false;
  #isWaiting = false;
  /** What was wanted, written and served when nothing was to be done. */
  #quiet: readonly unknown[] = [];
  #hasDrifted = false;

  constructor(parts: SyncParts) {
    this.#parts = parts;
    this.file = new FileChange(parts);
    this.steering = new Steering(parts, this.file);
    this.#reloader = new Reloader(parts, this.file, this.steering);
  }

  /** A part of the round is under way that takes long and changes no server. */
  get isBusy(): boolean {
    return this.#reloader.isReloading || this.file.isChecking;
  }

  /** Forgets what was tried in vain: an operator says that it may work now. */
  forgive(): void {
    this.#quiet = [];
    this.file.forgive();
  }

  /** One round. Never throws. */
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
      // What the old file allows is done all the same: a fault in the new one holds up no server that goes.
      yield* this.steering.rescue(round);
      return { kind: "failed", reason: reasonLine(error) };
    } finally {
      this.#isPassing = false;
    }
  }

  /**
   * Looks whether all is as it was left; says in one line what is not, unless a round began meanwhile,
   * which sees for itself. Never throws.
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

  /** What a round would do now. Throws OperatorError when the file cannot be rendered. */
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

  /** Changes the proxy until it is seen to serve what it should. */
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

  /** What is not as it was left, in one line; counted and logged once until all is well again. */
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
      // Lines of others that are not loaded yet are work, but no drift.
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

  /** Nothing has changed since a look found nothing to do. */
  #isQuiet(desired: Desired): boolean {
    const looked = [desired, this.file.text, this.steering.observed];
    return looked.every((one, index) => one === this.#quiet[index]);
  }
}
