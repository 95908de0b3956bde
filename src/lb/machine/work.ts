import type { Desired, ProxyObservation, Step } from "../model.js";
import type { ProbeQuestion } from "../policy/decision.js";

/**
 * All that a balancer can want of the world: what it gives with it, and what comes of it. Each can fail with an
 * OperatorError, but for `observe` and `probe`, for which that is an answer too.
 */
export interface Tasks {
  /** Asks the proxy what it serves. */
  observe(only?: "process"): ProxyObservation;
  perform(steps: readonly Step[]): void;
  /** Has the proxy load the file, as {@link Proxy.reload} does. */
  reload(desired: Desired, text: string): void;
  /** The configuration file as it is; undefined if there is none. */
  read(): string | undefined;
  /** The text that the file should have in place of `current`. */
  render(current: string | undefined, desired: Desired, observed: ProxyObservation): string;
  /** Writes a text beside the file, and gives its path. */
  stage(text: string): string;
  /** Has the checker look at what was staged; `current` is in the file. */
  check(staged: string, text: string, current: string | undefined): void;
  /** Removes what was staged. */
  discard(): void;
  /** Puts what was staged in the place of the file. */
  write(): void;
  /** Remembers the file that was read or written last as a good one. */
  confirm(): void;
  /** Puts our part of the file back as it was in the good one; `isWhole`: there was no other difference. */
  restore(): { readonly text: string; readonly isWhole: boolean };
  /** Keeps a copy of what an operator wrote, and gives its path. */
  keep(text: string): string;
  /** What tells a service from others by its answer, empty if nothing does; undefined if it does not answer. */
  probe(question: ProbeQuestion): string | undefined;
}

/** One thing to be done, as a value. */
export type Task = {
  readonly [Name in keyof Tasks]: {
    readonly do: Name;
    readonly given: Parameters<Tasks[Name]>;
  };
}[keyof Tasks];

export type TaskOutcome = { readonly value: unknown } | { readonly error: unknown };

/** Has a task done and calls `done` once, later. */
export type CarryOut = (task: Task, done: (outcome: TaskOutcome) => void) => void;

/** Waits for something inside the balancer: calls `goOn` once, later. */
type Wait = (goOn: () => void) => void;

/**
 * Work that needs the world and does no I/O: it yields a task, and goes on with what came of it. So it reads like an
 * async function, and a test can give it any answers at any time.
 */
export type Work<T> = Generator<Task | Wait, T, unknown>;

/** Within {@link Work}: what comes of a task; throws if it fails. */
export function* ask<Name extends keyof Tasks>(
  name: Name,
  ...given: Parameters<Tasks[Name]>
): Work<ReturnType<Tasks[Name]>> {
  // What carries tasks out has the same table.
  return (yield { do: name, given } as Task) as ReturnType<Tasks[Name]>;
}

/** Begins work, which goes on with each outcome until it ends, or throws. */
export function begin<T>(
  work: Work<T>,
  carryOut: CarryOut,
  done: (result: T) => void,
  failed: (error: unknown) => void = thrown,
): void {
  const goOn = (outcome: TaskOutcome): void => {
    let next: IteratorResult<Task | Wait, T>;
    try {
      next = "error" in outcome ? work.throw(outcome.error) : work.next(outcome.value);
    } catch (error) {
      failed(error);
      return;
    }
    if (next.done === true) done(next.value);
    else if (typeof next.value === "function") next.value(() => goOn({ value: undefined }));
    else carryOut(next.value, goOn);
  };
  goOn({ value: undefined });
}

function thrown(error: unknown): never {
  throw error;
}

/** Lets one piece of work at a time pass, in the order of asking. */
export class Turn {
  #isTaken = false;
  readonly #waiting: (() => void)[] = [];

  *take<T>(work: Work<T>): Work<T> {
    if (this.#isTaken) yield (goOn) => this.#waiting.push(goOn);
    this.#isTaken = true;
    try {
      return yield* work;
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#isTaken = false;
      else next();
    }
  }
}
