import type { DesiredState } from "../model/desired-state.ts";
import type {
  CloseResult,
  LiveServer,
  ProxyObservation,
  RuntimeStep,
} from "../model/live-state.ts";
import type { HealthCheckTarget } from "../policy/decision.ts";

/**
 * The I/O operations that a balancer can request, with their arguments and results. Each can fail
 * with an OperatorError, except `observe` and `probe`, which report failure in their result.
 */
export interface BalancerTasks {
  /** Returns the proxy's live state; see {@link ProxyDriver.observe}. */
  observe(only?: "process", settled?: ReadonlySet<string>): ProxyObservation;
  perform(steps: readonly RuntimeStep[]): void;
  /** Closes the connections to a server; see {@link ProxyDriver.closeConnections}. */
  close(server: LiveServer): CloseResult;
  /** Waits for the disk before a reload; see {@link ProxyDriver.prepareReload}. */
  prepare(text: string): void;
  /** Reloads the proxy; see {@link ProxyDriver.reload}. */
  reload(desired: DesiredState, text: string): void;
  /** Returns the contents of the config file, or undefined if it does not exist. */
  read(): string | undefined;
  /** Renders the contents that should replace `current`. */
  render(current: string | undefined, desired: DesiredState, observed: ProxyObservation): string;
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
   * Restores the managed blocks from the last known good file. `isWhole` is true if the entire
   * restored file, including its unmanaged lines, equals that file. Returns undefined if there is no
   * backup.
   */
  restore(): { readonly text: string; readonly isWhole: boolean } | undefined;
  /** Backs up a manually edited file and returns the backup's path. */
  keep(text: string): string;
  /**
   * Health-checks a service. Returns its fingerprint, which may be empty, or undefined if the check
   * fails.
   */
  probe(target: HealthCheckTarget): string | undefined;
  /** Resolves host names to IP addresses. Names that do not resolve are omitted. */
  resolve(hosts: readonly string[]): ReadonlyMap<string, readonly string[]>;
}

/** A request for one I/O operation, represented as data. */
export type BalancerTask = {
  readonly [Name in keyof BalancerTasks]: {
    readonly do: Name;
    readonly args: Parameters<BalancerTasks[Name]>;
  };
}[keyof BalancerTasks];

/** The tasks that do nothing but write to a disk, and therefore have no timeout. */
export const diskWriteTasks: ReadonlySet<keyof BalancerTasks> = new Set([
  "stage",
  "discard",
  "write",
  "confirm",
  "restore",
  "keep",
  "prepare",
]);

type TaskOutcome = { readonly value: unknown } | { readonly error: unknown };

/** Runs a task and calls `done` exactly once, asynchronously. */
export type TaskExecutor = (task: BalancerTask, done: (outcome: TaskOutcome) => void) => void;

/**
 * Suspends a coroutine until an internal condition is met. Must call `resume` exactly once, and not
 * synchronously.
 */
type Suspension = (resume: () => void) => void;

/**
 * A sans-IO coroutine. It yields tasks and is resumed with their results, so it reads like an async
 * function while tests control every result and its timing.
 */
export type Coroutine<T> = Generator<BalancerTask | Suspension, T, unknown>;

/** Yields a task from a {@link Coroutine} and returns its result. Throws if the task fails. */
export function* runBalancerTask<Name extends keyof BalancerTasks>(
  name: Name,
  ...args: Parameters<BalancerTasks[Name]>
): Coroutine<ReturnType<BalancerTasks[Name]>> {
  // The cast is safe, because the executor is typed by the same `BalancerTasks` interface.
  return (yield { do: name, args } as BalancerTask) as ReturnType<BalancerTasks[Name]>;
}

/** Drives a coroutine until it returns or throws, passing its tasks to `execute`. */
export function startCoroutine<T>(
  coroutine: Coroutine<T>,
  execute: TaskExecutor,
  done: (result: T) => void,
  onError?: (error: unknown) => void,
): void {
  const resume = (outcome: TaskOutcome): void => {
    let next: IteratorResult<BalancerTask | Suspension, T>;
    try {
      next = "error" in outcome ? coroutine.throw(outcome.error) : coroutine.next(outcome.value);
    } catch (error) {
      if (onError === undefined) throw error;
      onError(error);
      return;
    }
    if (next.done === true) done(next.value);
    else if (typeof next.value === "function") next.value(() => resume({ value: undefined }));
    else execute(next.value, resume);
  };
  resume({ value: undefined });
}

/** A FIFO mutex for coroutines. */
export class Mutex {
  #isLocked = false;
  readonly #waiting: (() => void)[] = [];

  *runExclusive<T>(coroutine: Coroutine<T>): Coroutine<T> {
    if (this.#isLocked) yield (resume) => this.#waiting.push(resume);
    this.#isLocked = true;
    try {
      return yield* coroutine;
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#isLocked = false;
      else next();
    }
  }
}
