import { OperatorError } from "./errors.ts";
import { getErrnoCode } from "./system-errors.ts";

/** Error codes that `import` and `require` use for a missing module. */
const missingCodes = ["ERR_MODULE_NOT_FOUND", "MODULE_NOT_FOUND"];

/**
 * Loads a module on demand. If an upgrade has replaced the program's files since startup, the
 * module may be missing. In that case this rejects with an {@link OperatorError} that asks for a
 * restart, and modules that are already loaded keep working.
 */
export async function lazyImport<Module>(load: () => Promise<Module>): Promise<Module> {
  try {
    return await load();
  } catch (error) {
    if (!missingCodes.includes(getErrnoCode(error) ?? "")) throw error;
    throw new OperatorError(
      "gossipd was upgraded or removed while the agent was running; restart the agent",
      {
        cause: error,
      },
    );
  }
}
