/**
 * Lets one sequence of system calls run either in the thread pool or on the calling thread. The
 * sequence is a generator that uses `yield` where an async function would use `await`.
 */

export type Awaitable<T> = T | Promise<T>;

export type FileSteps<Result = void> = Generator<unknown, Result, unknown>;

/** Yields a call and returns its result, whose type a plain `yield` would lose. */
export function* getResult<T>(call: Awaitable<T>): FileSteps<T> {
  return (yield call) as T;
}

/** Awaits each call, and resumes the steps with its result or its error. */
export async function runSteps<Result>(steps: FileSteps<Result>): Promise<Result> {
  let step = steps.next();
  while (!step.done) {
    step = await Promise.resolve(step.value).then(
      (result) => steps.next(result),
      (error: unknown) => steps.throw(error),
    );
  }
  return step.value;
}

/** Runs steps whose calls block, and have therefore finished by the time they are yielded. */
export function runStepsSync<Result>(steps: FileSteps<Result>): Result {
  let step = steps.next();
  while (!step.done) step = steps.next(step.value);
  return step.value;
}
