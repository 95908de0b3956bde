import { errorMessage, OperatorError } from "../base/errors.js";
import type { Log } from "../base/log.js";
import { errnoCode, errnoMessage } from "../base/system-texts.js";

/**
 * Describes a system error without the syscall and its arguments, using Go's wording where known.
 */
export function systemReason(thrown: unknown): string {
  const code = errnoCode(thrown);
  return code === undefined ? errorMessage(thrown) : (errnoMessage(code) ?? code);
}

/** Runs `fn` and converts any error into an {@link OperatorError} of the form `prefix: reason`. */
export function askingSystem<T>(what: string, step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw new OperatorError(`${what}: ${systemReason(error)}`, { cause: error });
  }
}

/** Describes a system error or an `OperatorError`. Rethrows any other error. */
export function reasonOfRefusal(error: unknown): string {
  if (error instanceof OperatorError || errnoCode(error) !== undefined) return systemReason(error);
  throw error;
}

/** Log messages for the first failure, for repeated failures and for recovery. */
type TroubleWords = Readonly<{ begins: string; lasts?: string; ends: string }>;

/**
 * Tracks whether writes to a file are failing. It logs the transitions instead of every failed
 * attempt.
 */
export class DiskTrouble {
  readonly #log: Log;
  readonly #path: string;
  readonly #words: TroubleWords;
  /** Whether the most recent attempt failed. */
  isOn = false;

  constructor(log: Log, path: string, words: TroubleWords) {
    this.#log = log;
    this.#path = path;
    this.#words = words;
  }

  /** Runs `operation` and returns false if it throws a system error. Rethrows any other error. */
  attempt(step: () => void): boolean {
    const path = this.#path;
    const { begins, ends, lasts } = this.#words;
    try {
      step();
    } catch (error) {
      if (errnoCode(error) === undefined) throw error;
      const reason = systemReason(error);
      if (!this.isOn) this.#log.error({ path, reason }, begins);
      else if (lasts !== undefined) this.#log.debug({ path, reason }, lasts);
      this.isOn = true;
      return false;
    }
    if (this.isOn) this.#log.info({ path }, ends);
    this.isOn = false;
    return true;
  }
}
