import { asOperatorError, type OperatorError } from "../../base/errors.js";
import type { Source } from "./merge.js";

/**
 * Receives a configuration error. Startup throws it, whereas `config check` collects it and
 * continues. `from` is the source of the value, if the message does not include it.
 */
export type Refuse = (fault: OperatorError, from?: readonly Source[]) => void;

export const refuseAtOnce: Refuse = (fault) => {
  throw fault;
};

/**
 * Returns the result of `fn`. If it throws an `OperatorError`, passes the error to `onError` and
 * returns undefined.
 */
export function orRefuse<T>(
  refuse: Refuse,
  step: () => T,
  from?: readonly Source[],
): T | undefined {
  try {
    return step();
  } catch (error) {
    refuse(asOperatorError(error), from);
    return undefined;
  }
}
