import { mkdtemp, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { behindLinks, diskError, readBytes, realDisk } from "../file/disk.js";
import { runProgram } from "../run-program.js";
import { exchanged } from "./includes.js";

export interface NginxCheck {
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
 * A staged main file in the same directory is tested directly. Otherwise a temporary directory gets
 * a copy of the main file whose includes lead to the staged file, plus symlinks to its siblings so
 * that relative paths resolve. Throws OperatorError with nginx's output.
 */
export async function checkNginx(question: NginxCheck): Promise<void> {
  await testStaged(question).catch((error: NodeJS.ErrnoException) => {
    throw diskError(`cannot check ${question.file}`, error, error.path && ` (${error.path})`);
  });
}

async function testStaged(question: NginxCheck): Promise<void> {
  const file = await behindLinks(realDisk, question.file);
  const mainFile = await behindLinks(realDisk, question.mainFile);
  if (file === mainFile && dirname(question.staged) === dirname(mainFile)) {
    return await test(question, question.staged);
  }
  const folder = await mkdtemp(join(tmpdir(), "gossipd-nginx-check-"));
  try {
    await test(question, await privateMain(question, folder, file, mainFile));
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function privateMain(
  { staged, mainFile: named }: NginxCheck,
  folder: string,
  file: string,
  mainFile: string,
): Promise<string> {
  const root = dirname(mainFile);
  for (const name of await readdir(root)) {
    if (name !== basename(mainFile)) await symlink(join(root, name), join(folder, name));
  }
  let copies = 0;
  const copy = async (text: string): Promise<string> => {
    copies += 1;
    const path = join(folder, `.gossipd-copy-${copies}`);
    await writeFile(path, text, { mode: 0o600 });
    return path;
  };
  const bytes = await readBytes(realDisk, file === mainFile ? staged : mainFile);
  if (bytes === undefined) throw new OperatorError(`there is no file ${named}`);
  const text = bytes.toString("utf8");
  if (file === mainFile) return copy(text);
  const main = await exchanged(text, { file, by: staged, copy, root });
  if (main === undefined) {
    throw new OperatorError(
      `${named} does not include ${file}, so nginx would never load it: add an include, or set main_file`,
    );
  }
  return copy(main);
}

async function test(question: NginxCheck, mainFile: string): Promise<void> {
  const { binary, timeout, staged, file } = question;
  const argv = [binary, "-t", "-q", "-c", mainFile];
  const { failure } = await runProgram(argv, { timeout });
  if (failure === undefined) return;
  // Report the real file name, because the staged file is deleted before the operator sees the
  // error.
  const words = failure.replaceAll(staged, file).replace(/\d\S+ \S+ (\[\w+\]) \d+#\d+: /g, "$1 ");
  throw new OperatorError(`nginx refuses the file: ${words}`);
}
