/**
 * An asynchronous task that never runs concurrently with itself. All requests that arrive during a
 * run share the next run, so a slow task builds up no queue. It suits a task that saves the current
 * state of something.
 */
export class CoalescedTask<Result = void> {
  readonly #task: () => Promise<Result>;
  #current: Promise<Result> | undefined;
  #next: PromiseWithResolvers<Result> | undefined;

  constructor(task: () => Promise<Result>) {
    this.#task = task;
  }

  /** The last run that was requested, or undefined if it has finished. */
  get pending(): Promise<Result> | undefined {
    return this.#next?.promise ?? this.#current;
  }

  /** Returns the result of a run that starts now or, if one is in progress, right after it. */
  run(): Promise<Result> {
    this.#next ??= Promise.withResolvers<Result>();
    const { promise } = this.#next;
    if (this.#current === undefined) this.#startNext();
    return promise;
  }

  #startNext(): void {
    const run = this.#next;
    this.#next = undefined;
    this.#current = run?.promise;
    if (run === undefined) return;
    this.#task()
      .finally(() => this.#startNext())
      .then(run.resolve, run.reject);
  }
}
