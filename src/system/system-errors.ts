import { OperatorError, reasonOf } from "../base/errors.js";
import type { Log } from "../base/log.js";
import { systemCode, systemText } from "../base/system-texts.js";

/** The cause of a system error without the call and its arguments, in Go's words if known. */
export function systemReason(thrown: unknown): string {
  const code = systemCode(thrown);
  return code === undefined ? reasonOf(thrown) : (systemText(code) ?? code);
}

/** Runs `step`, which calls the system. Throws {@link OperatorError} with `what` before the system's reason. */
export function askingSystem<T>(what: string, step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw new OperatorError(`${what}: ${systemReason(error)}`, { cause: error });
  }
}

/** Why the system or the agent refused something; any other error is thrown on. */
export function reasonOfRefusal(error: unknown): string {
  if (error instanceof OperatorError || systemCode(error) !== undefined) return systemReason(error);
  throw error;
}

/** What the log says when the disk begins to refuse, at each further refusal, and when it is well again. */
type TroubleWords = Readonly<{ begins: string; lasts?: string; ends: string }>;

/** Whether the disk takes what it is given for a file; an operator reads of it when that changes, not at each try. */
export class DiskTrouble {
  readonly #log: Log;
  readonly #path: string;
  readonly #words: TroubleWords;
  /** True since an attempt failed, until one succeeds. */
  isOn = false;

  constructor(log: Log, path: string, words: TroubleWords) {
    this.#log = log;
    this.#path = path;
    this.#words = words;
  }

  /** False if the system refused; any other error is thrown on. */
  attempt(step: () => void): boolean {
    const path = this.#path;
    const { begins, ends, lasts } = this.#words;
    try {
      step();
    } catch (error) {
      if (systemCode(error) === undefined) throw error;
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
