import { OperatorError } from "../base/errors.js";

/** For `catch`: gives what the operator has to mend, and throws all else again. */
export function asFault(thrown: unknown): OperatorError {
  if (thrown instanceof OperatorError) return thrown;
  throw thrown;
}

/** As {@link asFault}, where the reason does not matter. */
export function ignoreFault(thrown: unknown): undefined {
  asFault(thrown);
}

/** What `run` gives, or the {@link OperatorError} that it throws. */
export function attempt<T>(run: () => T): T | OperatorError {
  try {
    return run();
  } catch (thrown) {
    return asFault(thrown);
  }
}

/** As {@link attempt}, where the reason does not matter. */
export function unlessFault<T>(run: () => T): T | undefined {
  const result = attempt(run);
  return result instanceof OperatorError ? undefined : result;
}
