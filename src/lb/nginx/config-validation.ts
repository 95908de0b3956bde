import { mkdtemp, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import {
  nodeFileSystem,
  readFileIfExists,
  resolveSymlinks,
  toFileSystemError,
} from "../file/disk.js";
import { runProgram } from "../run-program.js";
import { rewriteIncludes } from "./includes.js";

export interface NginxValidationOptions {
  readonly binary: string;
  /** The live file. `staged` is its proposed replacement. */
  readonly file: string;
  readonly staged: string;
  readonly mainFile: string;
  readonly timeout: Millis;
}

/**
 * Runs `nginx -t` on the whole configuration with the staged file substituted for the live one,
 * which is not modified.
 *
 * If the staged file is the main config file and is in the same directory as the live one, it is
 * tested directly. Otherwise the main file is copied to a temporary directory with its includes
 * rewritten to lead to the staged file, and its siblings are symlinked there so that relative paths
 * resolve. Throws OperatorError with nginx's output.
 */
export async function validateNginxConfig(options: NginxValidationOptions): Promise<void> {
  await testStaged(options).catch((error: NodeJS.ErrnoException) => {
    throw toFileSystemError(
      `cannot validate ${options.file}`,
      error,
      error.path && ` (${error.path})`,
    );
  });
}

async function testStaged(options: NginxValidationOptions): Promise<void> {
  const file = await resolveSymlinks(nodeFileSystem, options.file);
  const mainFile = await resolveSymlinks(nodeFileSystem, options.mainFile);
  if (file === mainFile && dirname(options.staged) === dirname(mainFile)) {
    return await runConfigTest(options, options.staged);
  }
  const directory = await mkdtemp(join(tmpdir(), "gossipd-nginx-check-"));
  try {
    await runConfigTest(options, await createTestMainFile(options, directory, file, mainFile));
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function createTestMainFile(
  { staged, mainFile: configuredMainFile }: NginxValidationOptions,
  directory: string,
  file: string,
  mainFile: string,
): Promise<string> {
  const root = dirname(mainFile);
  for (const name of await readdir(root)) {
    if (name !== basename(mainFile)) await symlink(join(root, name), join(directory, name));
  }
  let copies = 0;
  const copy = async (text: string): Promise<string> => {
    copies += 1;
    const path = join(directory, `.gossipd-copy-${copies}`);
    await writeFile(path, text, { mode: 0o600 });
    return path;
  };
  const bytes = await readFileIfExists(nodeFileSystem, file === mainFile ? staged : mainFile);
  if (bytes === undefined) throw new OperatorError(`${configuredMainFile} does not exist`);
  const text = bytes.toString("utf8");
  if (file === mainFile) return copy(text);
  const main = await rewriteIncludes(text, { file, replacement: staged, copy, root });
  if (main === undefined) {
    throw new OperatorError(
      `${configuredMainFile} does not include ${file}, so nginx would never load it; add an include directive, or set "main_file"`,
    );
  }
  return copy(main);
}

async function runConfigTest(options: NginxValidationOptions, mainFile: string): Promise<void> {
  const { binary, timeout, staged, file } = options;
  const argv = [binary, "-t", "-q", "-c", mainFile];
  const { failure } = await runProgram(argv, { timeout });
  if (failure === undefined) return;
  // Report the real file name, because the staged file is deleted before the operator sees the
  // error.
  const detail = failure.replaceAll(staged, file).replace(/\d\S+ \S+ (\[\w+\]) \d+#\d+: /g, "$1 ");
  throw new OperatorError(`nginx rejected the config: ${detail}`);
}
