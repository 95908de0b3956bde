import { asFault, type OperatorError } from "../../base/errors.js";
import type { Source } from "./merge.js";

/**
 * Takes a fault in the configuration. A start throws it; a check keeps it and goes on with what is right.
 * `from` says where the value came from, if the message does not.
 */
export type Refuse = (fault: OperatorError, from?: readonly Source[]) => void;

export const refuseAtOnce: Refuse = (fault) => {
  throw fault;
};

/** What `step` comes to; if it throws an OperatorError that is handed to `refuse`. */
export function orRefuse<T>(
  refuse: Refuse,
  step: () => T,
  from?: readonly Source[],
): T | undefined {
  try {
    return step();
  } catch (error) {
    refuse(asFault(error), from);
    return undefined;
  }
}
