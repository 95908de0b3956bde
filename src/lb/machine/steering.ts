import { OperatorError, reasonOf } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import {
  type Desired,
  getsLess,
  type ProxyObservation,
  type ProxyPlan,
  type Step,
  serverKey,
  serversIn,
} from "../model.js";
import type { FileChange } from "./file-change.js";
import type { Round, SyncParts } from "./round.js";
import { ServiceRecord } from "./service-record.js";
import { ask, Turn, type Work } from "./work.js";

/** Between rounds a proxy is asked for no more servers than this: a pool of 1,000 every ten seconds. */
const serversPerSecond = 100;

/** One step: what was seen, what is to be done by that, and what of it was done. */
export interface Steered {
  readonly goal: Desired;
  readonly observed: ProxyObservation;
  readonly plan: ProxyPlan;
  readonly steps: readonly Step[];
}

/**
 * Asks the running proxy what it serves, and changes that.
 *
 * Two things run beside each other: rounds, one at a time, and rescues, which take dead servers out. Both change the
 * proxy step by step, in turns, from an observation made in that turn and never past the newest desired state:
 * so neither undoes what the other did.
 */
export class Steering {
  /** What the proxy serves; the same object until that changes, undefined before it was asked. */
  observed: ProxyObservation | undefined;
  /** The process that a round saw last; undefined after a start and after a reload of ours. */
  process: string | undefined;
  /** The last round failed, and no other has begun. */
  hasFailed = false;
  /**
   * When what is under way wants to be looked at, although no round could end it: drains go on while the
   * checker hangs, a file is refused, or a reload has to wait.
   */
  lookAgain: Millis | undefined;
  readonly record = new ServiceRecord();
  readonly #parts: SyncParts;
  readonly #file: FileChange;
  readonly #turn = new Turn();
  #observedAt: Instant = 0;
  /** The version that the last rescue was for. */
  #rescued: string | undefined;

  constructor(parts: SyncParts, file: FileChange) {
    this.#parts = parts;
    this.#file = file;
  }

  /**
   * Takes out at once what must get no requests any more, by the socket, whatever a round is doing;
   * while one waits for the checker, or after one that failed, everything that needs no other file.
   * Does nothing if another rescue has done it for `seen`, also one that is still under way now. Never throws.
   */
  *rescue(round?: Round, seen?: { version: string; process: string }): Work<void> {
    const isDone = (): boolean =>
      seen !== undefined && seen.version === this.#rescued && seen.process === this.process;
    if (isDone() || this.#parts.config.dryRun) return;
    if (this.#file.text === undefined || this.#file.allowed().frozen) return;
    this.lookAgain = undefined;
    yield* this.#turn.take(this.#rescueNow(round, isDone));
  }

  *#rescueNow(round: Round | undefined, isDone: () => boolean): Work<void> {
    if (isDone()) return;
    const { config, host } = this.#parts;
    const isDoable = ({ urgent }: Step): boolean =>
      urgent || this.#file.isChecking || this.hasFailed;
    try {
      const { goal, plan, steps } = yield* this.#stepNow(isDoable, round);
      this.lookAfter({ ...plan, steps });
      this.#rescued = goal.version;
    } catch (error) {
      const fields = { balancer: config.name, error: reasonOf(error) };
      // A round tells of its own failure, and of a proxy that is away.
      const isTold = this.hasFailed || this.observed?.trouble !== undefined;
      host.log[isTold ? "debug" : "warn"](fields, "server not taken out at once");
    }
  }

  /** One step of a round towards `planned`, which it set out for. */
  *step(round: Round, planned: Desired): Work<Steered> {
    return yield* this.#turn.take(this.#stepNow(() => true, round, planned));
  }

  /** Looks what the proxy serves, plans for the file as it is, and does what may be done now. */
  *#stepNow(isDoable: (step: Step) => boolean, round?: Round, planned?: Desired): Work<Steered> {
    const observed = yield* this.observe();
    if (observed.trouble !== undefined) throw new OperatorError(observed.trouble);
    const text = this.#file.text;
    if (text === undefined) throw new OperatorError("the file is gone");
    const newest = this.#file.allowed();
    const goal = planned === undefined ? newest : tempered(planned, newest);
    const plan = this.plan(goal, text, observed);
    const steps = plan.steps.filter(isDoable);
    if (steps.length > 0) {
      const { counters } = this.#parts;
      yield* this.record.change(goal, ask("perform", steps));
      counters.runtimeSteps += steps.length;
      counters.urgentSteps += steps.filter(({ urgent }) => urgent).length;
      round?.notePerformed(steps);
    }
    return { goal, observed, plan, steps };
  }

  plan(desired: Desired, text: string, observed: ProxyObservation): ProxyPlan {
    return this.#parts.proxy.plan(this.#parts.host.now(), desired, text, observed);
  }

  /** What was done just now is not seen yet. */
  lookAfter({ steps, lookAgain }: Pick<ProxyPlan, "steps" | "lookAgain">): void {
    this.lookAgain = steps.length > 0 ? this.#parts.config.governor.quiet : lookAgain;
  }

  /** Between rounds. Of a large pool mostly only whether the same processes are still there. */
  *glance(): Work<ProxyObservation> {
    if (this.#needsServers()) return yield* this.observe();
    const number = this.record.begin();
    const seen = yield* ask("observe", "process");
    if (seen.servers.length > 0) return this.#note(number, seen);
    const known = this.observed;
    const filled = { ...seen, servers: known?.servers ?? [] };
    return known !== undefined && servesSame(known, filled) ? filled : yield* this.observe();
  }

  #needsServers(): boolean {
    const servers = this.observed?.servers ?? [];
    if (servers.length <= serversPerSecond || this.record.isBehind) return true;
    // A member that is out may ask whether it is drained, and gets no old answer.
    if (servers.some(({ node, state }) => node !== undefined && state !== "ready")) return true;
    return this.#parts.host.now() >= this.#observedAt + seconds(servers.length / serversPerSecond);
  }

  *observe(): Work<ProxyObservation> {
    const number = this.record.begin();
    return this.#note(number, yield* ask("observe"));
  }

  #note(number: number, seen: ProxyObservation): ProxyObservation {
    this.record.note(number, seen);
    this.#observedAt = this.#parts.host.now();
    if (this.observed === undefined || !servesSame(this.observed, seen)) this.observed = seen;
    return seen;
  }
}

/**
 * `planned` without what `newest` does not want any more: so that a round that began earlier never gives
 * requests to a server that was taken out meanwhile. Nothing is added; the version stays that of the
 * file.
 */
function tempered(planned: Desired, newest: Desired): Desired {
  if (planned.version === newest.version) return planned;
  const pools = planned.pools.map(({ name, servers }) => {
    const wanted = serversIn(newest, name);
    const kept = servers.flatMap((server) => {
      const now = wanted.get(serverKey(server));
      if (now === undefined) return [];
      return getsLess(now, server) ? [now] : [server];
    });
    return { name, servers: kept };
  });
  return { ...planned, pools };
}

/** What the status tells of a server. */
const told = ["name", "pool", "node", "ip", "port", "weight", "state", "up", "inUse"] as const;

/** Whether the proxy serves the same as before, as far as the status tells of it. */
function servesSame(one: ProxyObservation, other: ProxyObservation): boolean {
  return (
    one.trouble === other.trouble &&
    one.process === other.process &&
    one.lingering === other.lingering &&
    one.servers.length === other.servers.length &&
    one.servers.every((server, at) => told.every((key) => server[key] === other.servers[at]?.[key]))
  );
}
