import type { Desired, ProxyObservation, Step } from "../model.js";
import type { ProbeQuestion } from "../policy/decision.js";

/**
 * The I/O operations that a balancer can request, with their arguments and results. Each can fail
 * with an OperatorError, except `observe` and `probe`, which report failure in their result.
 */
export interface Tasks {
  /** Returns the proxy's live state. */
  observe(only?: "process"): ProxyObservation;
  perform(steps: readonly Step[]): void;
  /** Reloads the proxy; see {@link ProxyDriver.reload}. */
  reload(desired: Desired, text: string): void;
  /** Returns the contents of the config file, or undefined if it does not exist. */
  read(): string | undefined;
  /** Renders the contents that should replace `current`. */
  render(current: string | undefined, desired: Desired, observed: ProxyObservation): string;
  /** Writes `text` to a staging file and returns its path. */
  stage(text: string): string;
  /** Validates the staged file. `current` is the text of the live file. */
  check(staged: string, text: string, current: string | undefined): void;
  /** Removes the staged file. */
  discard(): void;
  /** Replaces the config file with the staged file. */
  write(): void;
  /** Records the last read or written contents as known good. */
  confirm(): void;
  /**
   * Restores the managed blocks from the last known good file. `isWhole` is true if the result
   * equals that file.
   */
  restore(): { readonly text: string; readonly isWhole: boolean };
  /** Backs up a manually edited file and returns the backup's path. */
  keep(text: string): string;
  /**
   * Health-checks a service. Returns its fingerprint, which may be empty, or undefined if the check
   * fails.
   */
  probe(question: ProbeQuestion): string | undefined;
}

/** A request for one I/O operation, represented as data. */
export type Task = {
  readonly [Name in keyof Tasks]: {
    readonly do: Name;
    readonly given: Parameters<Tasks[Name]>;
  };
}[keyof Tasks];

export type TaskOutcome = { readonly value: unknown } | { readonly error: unknown };

/** Runs a task and calls `done` exactly once, asynchronously. */
export type CarryOut = (task: Task, done: (outcome: TaskOutcome) => void) => void;

/** Suspends a coroutine on an internal condition. Calls `resume` exactly once, later. */
type Wait = (goOn: () => void) => void;

/**
 * A sans-IO coroutine. It yields tasks and is resumed with their results, so it reads like an async
 * function while tests control every result and its timing.
 */
export type Work<T> = Generator<Task | Wait, T, unknown>;

/** Yields a task from a {@link Coroutine} and returns its result. Throws if the task fails. */
export function* ask<Name extends keyof Tasks>(
  name: Name,
  ...given: Parameters<Tasks[Name]>
): Work<ReturnType<Tasks[Name]>> {
  // The cast is safe, because the executor is typed by the same `Tasks` interface.
  return (yield { do: name, given } as Task) as ReturnType<Tasks[Name]>;
}

/** Drives a coroutine until it returns or throws, passing its tasks to `execute`. */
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

/** A FIFO mutex for coroutines. */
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
