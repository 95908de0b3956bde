import { type ExecFileException, type ExecFileOptions, execFile } from "node:child_process";
import { promisify } from "node:util";

/** A problem that the person who builds the packages must fix. It is printed without a stack. */
export class PackagingError extends Error {}

/** Runs a program and returns its stdout. If it fails, the error includes its output. */
export async function run(
  program: string,
  args: readonly string[],
  options: ExecFileOptions = {},
): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { ...options, encoding: "utf8" })).stdout;
  } catch (error) {
    const { code, message, stdout = "" } = error as ExecFileException & { stdout?: string };
    const reason = code === "ENOENT" ? `${program} was not found` : `${message}${stdout}`.trim();
    throw new PackagingError(reason, { cause: error });
  }
}

/** Resolves with undefined instead of rejecting if a program fails. */
export async function optional<T>(result: Promise<T>): Promise<T | undefined> {
  try {
    return await result;
  } catch (error) {
    if (error instanceof PackagingError) return undefined;
    throw error;
  }
}
