import { errorMessage, OperatorError } from "../../base/errors.js";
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

/**
 * Rate limit for listing servers during drift checks. A pool of 1,000 servers is listed every ten
 * seconds.
 */
const serversPerSecond = 100;

/**
 * The result of one observe, plan and apply cycle. `steps` are the planned steps that were applied.
 */
export interface Steered {
  readonly goal: Desired;
  readonly observed: ProxyObservation;
  readonly plan: ProxyPlan;
  readonly steps: readonly Step[];
}

/**
 * Observes the running proxy and updates it through its runtime API.
 *
 * Reconciliations and dead server evictions run concurrently. Each update takes a mutex, observes
 * the proxy afresh and is clamped to the latest desired state, so neither can undo the other's
 * changes.
 */
export class Steering {
  /**
   * The live state, or undefined before the first observation. The object is replaced only when the
   * state changes.
   */
  observed: ProxyObservation | undefined;
  /**
   * The process that the last reconciliation observed. Undefined after startup and after our own
   * reloads.
   */
  process: string | undefined;
  /** Whether the last reconciliation failed and no new one has started. */
  hasFailed = false;
  /**
   * Delay after which to recheck pending drains outside a reconciliation. Drains continue while
   * validation hangs, a file is rejected or a reload is throttled.
   */
  lookAgain: Millis | undefined;
  readonly record = new ServiceRecord();
  readonly #parts: SyncParts;
  readonly #file: FileChange;
  readonly #turn = new Turn();
  #observedAt: Instant = 0;
  /** The desired state version of the last eviction. */
  #rescued: string | undefined;

  constructor(parts: SyncParts, file: FileChange) {
    this.#parts = parts;
    this.#file = file;
  }

  /**
   * Immediately applies the urgent runtime steps, regardless of any running reconciliation. During
   * validation or after a failed reconciliation, applies every step that needs no file change. Does
   * nothing if another eviction, even one still in progress, covers `seen`. Never throws.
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
      const fields = { balancer: config.name, error: errorMessage(error) };
      // A failed reconciliation or an unreachable proxy has already been logged.
      const isTold = this.hasFailed || this.observed?.trouble !== undefined;
      host.log[isTold ? "debug" : "warn"](fields, "server not taken out at once");
    }
  }

  /**
   * Runs one update cycle towards `planned`, the desired state that the reconciliation started
   * with.
   */
  *step(round: Round, planned: Desired): Work<Steered> {
    return yield* this.#turn.take(this.#stepNow(() => true, round, planned));
  }

  /**
   * Observes the proxy, plans against the current file, and applies the steps that `shouldApply`
   * accepts.
   */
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

  /** Sets the recheck delay. Steps that were just applied still have to be verified. */
  lookAfter({ steps, lookAgain }: Pick<ProxyPlan, "steps" | "lookAgain">): void {
    this.lookAgain = steps.length > 0 ? this.#parts.config.governor.quiet : lookAgain;
  }

  /**
   * Observes the proxy for a drift check. For large pools, this usually only checks that the
   * process is unchanged.
   */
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
    // A draining member may query its drain state and must not get a stale response.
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
 * Restricts `planned` to what `newest` still allows, so that a reconciliation in progress never
 * re-enables a server that has been removed since it started. Adds no servers and keeps the version
 * of `planned`, which is that of the file.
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

/** The server fields that appear in the status. */
const told = ["name", "pool", "node", "ip", "port", "weight", "state", "up", "inUse"] as const;

/** Returns true if two observations are equal in all fields that the status shows. */
function servesSame(one: ProxyObservation, other: ProxyObservation): boolean {
  return (
    one.trouble === other.trouble &&
    one.process === other.process &&
    one.lingering === other.lingering &&
    one.servers.length === other.servers.length &&
    one.servers.every((server, at) => told.every((key) => server[key] === other.servers[at]?.[key]))
  );
}
