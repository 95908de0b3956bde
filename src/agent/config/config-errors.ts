import { asOperatorErrorOrRethrow, type OperatorError } from "../../base/errors.ts";
import type { ConfigSource } from "./merge.ts";

/**
 * Callback for a configuration error. The handler used at startup throws the error, whereas the one
 * used by `config check` collects it so that validation continues. `from` lists the sources of the
 * invalid value if the message does not name them.
 */
export type ConfigErrorHandler = (error: OperatorError, from?: readonly ConfigSource[]) => void;

export const throwConfigError: ConfigErrorHandler = (error) => {
  throw error;
};

/**
 * Returns the result of `fn`. If it throws an `OperatorError`, passes the error to `onError` and
 * returns undefined.
 */
export function tryOrReportError<T>(
  onError: ConfigErrorHandler,
  fn: () => T,
  from?: readonly ConfigSource[],
): T | undefined {
  try {
    return fn();
  } catch (error) {
    onError(asOperatorErrorOrRethrow(error), from);
    return undefined;
  }
}
