import { OperatorError } from "./errors.js";
import { systemCode } from "./system-texts.js";

/** As `import` and as `require` say that a module is not there. */
const missingCodes = ["ERR_MODULE_NOT_FOUND", "MODULE_NOT_FOUND"];

/**
 * A part of the program that is loaded only when it is needed. An upgrade may have replaced the program's
 * files by then: what was loaded before goes on, and this rejects with {@link OperatorError}, which says so.
 */
export async function lateModule<Module>(load: () => Promise<Module>): Promise<Module> {
  try {
    return await load();
  } catch (thrown) {
    if (!missingCodes.includes(systemCode(thrown) ?? "")) throw thrown;
    throw new OperatorError("the program's files were replaced: restart the agent", {
      cause: thrown,
    });
  }
}
