/** Ours to mend: an assumption of the program did not hold. The agent stops, a simulation fails. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/**
 * The operator's to mend: one line that names the option, file or address, what was found there
 * and what would be right. Shown without a stack; the exit code is 1.
 */
export class OperatorError extends Error {
  override readonly name = "OperatorError";
}

/** What a caught value says, for a log line or an error text. */
export function reasonOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Throws {@link InvariantError} unless `condition` holds. For what only a bug of ours can break. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}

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

/** What `step` returns. An OperatorError that it throws gets `prefix` before its message. */
export function withPrefix<T>(prefix: string, step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw prefixed(prefix, error);
  }
}

/** As {@link withPrefix}, for a step that takes time. */
export async function introduce<T>(prefix: string, step: () => Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (error) {
    throw prefixed(prefix, error);
  }
}

/** As {@link asFault}, with `prefix` before the message. */
export function prefixed(prefix: string, thrown: unknown): OperatorError {
  return new OperatorError(`${prefix}: ${asFault(thrown).message}`, { cause: thrown });
}
