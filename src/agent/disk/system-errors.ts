import { getSystemErrorName } from "node:util";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { systemText } from "../../base/system-texts.js";

/** The cause of a system error without the call and its arguments, in Go's words if known. */
export function systemReason(thrown: unknown): string {
  const code = systemCode(thrown);
  return code === undefined ? reasonOf(thrown) : (systemText(code) ?? code);
}

/** `ENOENT` and the like, or undefined if `thrown` is no error of the system. */
export function systemCode(thrown: unknown): string | undefined {
  if (!(thrown instanceof Error)) return undefined;
  const { code, errno } = thrown as { code?: unknown; errno?: unknown };
  if (typeof code === "string") return code;
  return typeof errno === "number" && errno < 0 ? getSystemErrorName(errno) : undefined;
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
