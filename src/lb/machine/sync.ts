import { OperatorError, reasonOf } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { Preview } from "../host.js";
import type { Desired, Hold, ProxyObservation, ProxyPlan, Step } from "../model.js";
import { FileRefused, ProxyBusy } from "../proxy.js";
import { reasonLine } from "../values.js";
import { servesDead, servesSame, tempered } from "./desired-difference.js";
import { FileChange } from "./file-change.js";
import type { Round, RoundResult, SyncParts } from "./round.js";
import { noteTaken, takingOver } from "./takeover.js";
import { ask, Turn, type Work } from "./work.js";

/** A proxy that loads a file already is told again after this. */
const busyPause: Millis = seconds(1);

/** So often a round looks whether what it did has come true: servers by the thousand come in several steps. */
const maxLooks = 40;

/** So often the same steps may be planned in one round, before the proxy counts as one that refuses. */
const maxSame = 2;

/** Between rounds a proxy is asked for no more servers than this: a pool of 1,000 every ten seconds. */
const serversPerSecond = 100;

/** One step: what was seen, what is to be done by that, and what of it was done. */
interface Seen {
  readonly goal: Desired;
  readonly observed: ProxyObservation;
  readonly plan: ProxyPlan;
  readonly steps: readonly Step[];
}

/**
 * Brings one proxy from what it serves to what it should serve, as a transaction: the file first, then the
 * proxy, then a look whether it really is so; what fails is rolled back.
 *
 * Two things run beside each other: rounds, one at a time, and rescues, which take servers out that are
 * dead. Both change the proxy by {@link Sync.#step} alone, in turns, from an observation made in that turn and
 * never past the newest desired state: so neither undoes what the other did.
 */
export class Sync {
  readonly #parts: SyncParts;
  readonly #turn = new Turn();
  readonly #file: FileChange;
  #observed: ProxyObservation | undefined;
  #observedAt: Instant = 0;
  /** The process that was seen last; undefined after a start and after a reload of ours. */
  #process: string | undefined;
  #applied: string | undefined;
  #isWaiting = false;
  /** What was wanted, written and served when nothing was to be done. */
  #quiet: readonly unknown[] = [];
  #hasDrifted = false;
  /** What a failed roll-back still owes. */
  #owes: "restore" | "reload" | undefined;
  #rescued: string | undefined;
  #isReloading = false;
  #isPassing = false;
  #hasFailed = false;
  #lookAgain: Millis | undefined;

  constructor(parts: SyncParts) {
    this.#parts = parts;
    this.#file = new FileChange(parts);
  }

  /** What the proxy serves; the same object until that changes, undefined before it was asked. */
  get observed(): ProxyObservation | undefined {
    return this.#observed;
  }

  /** The file as it was read or written last. */
  get text(): string | undefined {
    return this.#file.text;
  }

  /** What is held because of what the file has, beside what the desired state says of holds. */
  get holds(): readonly Hold[] {
    return this.#newest().holds;
  }

  /** The version that the file was last written for. */
  get written(): string | undefined {
    return this.#file.version;
  }

  /** The version that the proxy was last seen to serve wholly. */
  get applied(): string | undefined {
    return this.#applied;
  }

  /** A part of the round is under way that takes long and changes no server. */
  get isBusy(): boolean {
    return this.#isReloading || this.#file.isChecking;
  }

  /**
   * When what is under way wants to be looked at, although no round could end it: drains go on while the
   * checker hangs, a file is refused, or a reload has to wait.
   */
  get lookAgain(): Millis | undefined {
    return this.#lookAgain;
  }

  /** Forgets what was tried in vain: an operator says that it may work now. */
  forgive(): void {
    this.#quiet = [];
    this.#file.forgive();
  }

  /** One round. Never throws. */
  *pass(round: Round): Work<RoundResult> {
    const { config, counters, desired: newest, host } = this.#parts;
    counters.passes += 1;
    const desired = newest();
    round.version = desired.version;
    this.#isPassing = true;
    this.#hasFailed = false;
    this.#lookAgain = undefined;
    try {
      return yield* this.#transact(round, desired);
    } catch (error) {
      counters.failures += 1;
      this.#hasFailed = true;
      if (!(error instanceof OperatorError)) {
        host.log.error({ balancer: config.name, error }, "round of the balancer broke");
      }
      // What the old file allows is done all the same: a fault in the new one holds up no server that goes.
      yield* this.rescue(round);
      return { kind: "failed", reason: reasonLine(error) };
    } finally {
      this.#isPassing = false;
    }
  }

  /**
   * Takes out at once what must get no requests any more, by the socket, whatever a round is doing;
   * while one waits for the checker, or after one that failed, everything that needs no other file.
   * Never throws.
   */
  *rescue(round?: Round): Work<void> {
    const { config, host } = this.#parts;
    if (config.dryRun || this.#file.text === undefined || this.#newest().frozen) return;
    this.#lookAgain = undefined;
    const isDoable = ({ urgent }: Step): boolean =>
      urgent || this.#file.isChecking || this.#hasFailed;
    try {
      const { goal, plan, steps } = yield* this.#step(isDoable, round);
      this.#lookAfter({ ...plan, steps });
      this.#rescued = goal.version;
    } catch (error) {
      const fields = { balancer: config.name, error: reasonOf(error) };
      // A round tells of its own failure, and of a proxy that is away.
      const isTold = this.#hasFailed || this.#observed?.trouble !== undefined;
      host.log[isTold ? "debug" : "warn"](fields, "server not taken out at once");
    }
  }

  /**
   * Looks whether all is as it was left; says in one line what is not, unless a round began meanwhile,
   * which sees for itself. Never throws.
   */
  *look(): Work<string | undefined> {
    try {
      const observed = yield* this.#glance();
      if (this.#isPassing) return undefined;
      yield* this.#file.read();
      return yield* this.#differs(observed);
    } catch (error) {
      return reasonLine(error);
    }
  }

  /** What a round would do now. Throws OperatorError when the file cannot be rendered. */
  *preview(): Work<Omit<Preview, "balancer" | "file">> {
    yield* this.#file.read();
    const observation = yield* this.#observe();
    const before = this.#file.text;
    const desired = this.#newest();
    const after = yield* ask("render", before, desired, observation);
    return { before, after, desired, plan: this.#plan(desired, after, observation), observation };
  }

  /** The newest desired state, as far as the file lets us. */
  #newest(): Desired {
    return this.#allowed(this.#parts.desired());
  }

  #allowed(desired: Desired): Desired {
    return takingOver(desired, this.#file.text, this.#parts.proxy, this.#parts.notes);
  }

  *#transact(round: Round, wanted: Desired): Work<RoundResult> {
    if (wanted.frozen) {
      yield* this.#observe();
      return { kind: "frozen" };
    }
    yield* this.#payDebts(wanted);
    const observed = yield* this.#observe();
    yield* this.#file.read();
    const desired = this.#allowed(wanted);
    yield* this.#differs(observed);
    if (observed.trouble === undefined && observed.isOutdated !== true) {
      yield* this.#file.accept(observed.process);
    }
    if (this.#isQuiet(desired) && this.#parts.config.template === undefined) {
      this.#hasDrifted = false;
      return { kind: "confirmed", waits: [], lookAgain: undefined };
    }
    const isRescued = this.#rescued === desired.version && observed.process === this.#process;
    if (!isRescued) yield* this.rescue();
    const text = yield* ask("render", this.#file.text, desired, observed);
    if (this.#parts.config.dryRun) return this.#wouldDo(desired, text, observed);
    yield* this.#file.put(round, desired, text);
    noteTaken(desired, this.#parts.notes);
    return yield* this.#apply(round, desired, text);
  }

  #wouldDo(desired: Desired, text: string, observed: ProxyObservation): RoundResult {
    const plan = this.#plan(desired, text, observed);
    const what = text === this.#file.text ? [] : ["write the file"];
    what.push(...plan.steps.map(({ words }) => words));
    if (plan.reload !== undefined) what.push(`reload: ${plan.reload}`);
    return { kind: "dry run", what };
  }

  /** Changes the proxy until it is seen to serve what it should. */
  *#apply(round: Round, desired: Desired, text: string): Work<RoundResult> {
    const planned = new Map<string, number>();
    for (let look = 0; look < maxLooks; look += 1) {
      const seen = yield* this.#step(() => true, round, desired);
      const { goal, observed, plan } = seen;
      this.#process = observed.process;
      if (plan.steps.length === 0 && plan.reload === undefined) {
        return yield* this.#confirmed(round, seen, goal === desired);
      }
      const words = [...plan.steps.map((step) => step.words), plan.reload ?? []].flat().join("; ");
      const times = (planned.get(words) ?? 0) + 1;
      if (times > maxSame) throw new OperatorError(`the proxy does not take it: ${words}`);
      planned.set(words, times);
      if (plan.reload === undefined) continue;
      const wait = yield* this.#reload(round, seen, plan.reload, text);
      if (wait === undefined) continue;
      this.#isWaiting = true;
      return { kind: "waiting", what: `reload: ${plan.reload}`, ...wait };
    }
    throw new OperatorError(`the proxy did not settle within ${maxLooks} looks`);
  }

  /**
   * One step: look what the proxy serves, plan for the file as it is, and do what may be done now. `planned` is
   * what a round set out for; without it the newest desired state counts.
   */
  *#step(isDoable: (step: Step) => boolean, round?: Round, planned?: Desired): Work<Seen> {
    return yield* this.#turn.take(this.#stepNow(isDoable, round, planned));
  }

  *#stepNow(isDoable: (step: Step) => boolean, round?: Round, planned?: Desired): Work<Seen> {
    const observed = yield* this.#observe();
    if (observed.trouble !== undefined) throw new OperatorError(observed.trouble);
    const text = this.#file.text;
    if (text === undefined) throw new OperatorError("the file is gone");
    const newest = this.#newest();
    const goal = planned === undefined ? newest : tempered(planned, newest);
    const plan = this.#plan(goal, text, observed);
    const steps = plan.steps.filter(isDoable);
    if (steps.length > 0) {
      const { counters } = this.#parts;
      yield* ask("perform", steps);
      counters.runtimeSteps += steps.length;
      counters.urgentSteps += steps.filter(({ urgent }) => urgent).length;
      round?.notePerformed(steps);
    }
    return { goal, observed, plan, steps };
  }

  *#confirmed(round: Round, { observed, plan }: Seen, isWhole: boolean): Work<RoundResult> {
    const { governor, counters, host, config } = this.#parts;
    governor.settled();
    yield* this.#file.confirm(observed.process);
    if (round.didSomething) counters.changes += 1;
    this.#hasDrifted = false;
    this.#isWaiting = plan.waits.length > 0;
    if (isWhole) this.#applied = round.version;
    host.log.debug({ balancer: config.name, version: round.version }, "balancer in step");
    return { kind: "confirmed", waits: plan.waits, lookAgain: plan.lookAgain };
  }

  /** Has the file loaded, if that may be now; otherwise says when, and what is waited for. */
  *#reload(
    round: Round,
    { goal, observed, plan }: Seen,
    reason: string,
    text: string,
  ): Work<{ readonly at: number; readonly because: string } | undefined> {
    const { config, counters, governor, host, stagger } = this.#parts;
    const isUrgent = servesDead(goal, observed);
    const verdict = governor.mayReload(host.now(), observed.lingering, stagger(), isUrgent);
    if (!verdict.go) {
      this.#lookAfter(plan);
      return { at: verdict.at, because: verdict.because };
    }
    yield* this.#file.ensureChecked(text);
    round.noteReload(reason);
    host.log.info({ balancer: config.name, reason }, "proxy is reloaded");
    try {
      yield* this.#load(goal, text);
      counters.reloads += 1;
      return undefined;
    } catch (error) {
      if (error instanceof ProxyBusy) return { at: host.now() + busyPause, because: error.message };
      counters.reloadFailures += 1;
      // That it was not reached, or not seen to load it, says nothing of the file.
      if (error instanceof FileRefused) yield* this.#rollBack(round, goal, text, reasonOf(error));
      throw error;
    }
  }

  *#load(desired: Desired, text: string): Work<void> {
    const { governor, host } = this.#parts;
    this.#isReloading = true;
    governor.reloading(host.now());
    try {
      yield* ask("reload", desired, text);
      governor.reloaded(true);
    } catch (error) {
      governor.reloaded(error instanceof ProxyBusy);
      throw error;
    } finally {
      this.#process = undefined;
      this.#isReloading = false;
    }
  }

  /**
   * A proxy that waits for a good file may end at any moment, so it gets one at once: if it was our part that it
   * refuses. What others wrote is theirs to mend.
   */
  *#rollBack(round: Round, goal: Desired, text: string, reason: string): Work<void> {
    const { counters, host, config } = this.#parts;
    this.#file.reject(text, reason);
    this.#owes = "restore";
    try {
      yield* this.#payDebts(goal);
      if (this.#file.text === text) return;
      counters.rollbacks += 1;
      round.rollback = "restored and loaded";
      host.log.error({ balancer: config.name, reason }, "reload failed, our part is rolled back");
    } catch (error) {
      round.rollback = reasonLine(error);
      host.log.error({ balancer: config.name, error: round.rollback }, "roll-back failed");
    }
  }

  *#payDebts(desired: Desired): Work<void> {
    if (this.#owes === "restore") {
      this.#owes = (yield* this.#file.restore()) ? "reload" : undefined;
    }
    const text = this.#file.text;
    if (this.#owes !== "reload" || text === undefined) return;
    yield* this.#load(desired, text);
    this.#owes = undefined;
  }

  #plan(desired: Desired, text: string, observed: ProxyObservation): ProxyPlan {
    return this.#parts.proxy.plan(this.#parts.host.now(), desired, text, observed);
  }

  /** What was done just now is not seen yet. */
  #lookAfter({ steps, lookAgain }: Pick<ProxyPlan, "steps" | "lookAgain">): void {
    this.#lookAgain = steps.length > 0 ? this.#parts.config.governor.quiet : lookAgain;
  }

  /** Between rounds. Of a large pool mostly only whether the same processes are still there. */
  *#glance(): Work<ProxyObservation> {
    if (this.#needsServers()) return yield* this.#observe();
    const seen = yield* ask("observe", "process");
    if (seen.servers.length > 0) return this.#note(seen);
    const known = this.#observed;
    const filled = { ...seen, servers: known?.servers ?? [] };
    return known !== undefined && servesSame(known, filled) ? filled : yield* this.#observe();
  }

  #needsServers(): boolean {
    const servers = this.#observed?.servers ?? [];
    if (servers.length <= serversPerSecond) return true;
    // A member that is out may ask whether it is drained, and gets no old answer.
    if (servers.some(({ node, state }) => node !== undefined && state !== "ready")) return true;
    return this.#parts.host.now() >= this.#observedAt + seconds(servers.length / serversPerSecond);
  }

  *#observe(): Work<ProxyObservation> {
    return this.#note(yield* ask("observe"));
  }

  #note(seen: ProxyObservation): ProxyObservation {
    this.#observedAt = this.#parts.host.now();
    if (this.#observed === undefined || !servesSame(this.#observed, seen)) this.#observed = seen;
    return seen;
  }

  /** What is not as it was left, in one line; counted and logged once until all is well again. */
  *#differs(observed: ProxyObservation): Work<string | undefined> {
    if (observed.trouble !== undefined) return observed.trouble;
    const { config, counters, host } = this.#parts;
    const desired = this.#newest();
    const isSettled = this.#applied === desired.version && !this.#isWaiting;
    let what = yield* this.#file.differs(desired, observed, isSettled);
    if (what === undefined && this.#process !== undefined && observed.process !== this.#process) {
      what = "another process of the proxy serves";
    }
    if (what === undefined && isSettled) {
      what = this.#strays(desired, observed);
      // Lines of others that are not loaded yet are work, but nobody's fault.
      if (!this.#file.isConfirmed) return what;
    }
    if (what === undefined || this.#hasDrifted) return what;
    this.#hasDrifted = true;
    counters.drift += 1;
    host.log.warn({ balancer: config.name, drift: what }, "balancer has drifted, it is repaired");
    return what;
  }

  #strays(desired: Desired, observed: ProxyObservation): string | undefined {
    const text = this.#file.text;
    if (text === undefined) return undefined;
    if (this.#isQuiet(desired)) return undefined;
    const { steps, reload } = this.#plan(desired, text, observed);
    const first = steps[0]?.words ?? reload;
    if (first !== undefined) return `the proxy was changed: ${first} is to be done`;
    this.#quiet = [desired, text, this.#observed];
    return undefined;
  }

  /** Nothing is other than when nothing was to be done. */
  #isQuiet(desired: Desired): boolean {
    const looked = [desired, this.#file.text, this.#observed];
    return looked.every((one, index) => one === this.#quiet[index]);
  }
}
