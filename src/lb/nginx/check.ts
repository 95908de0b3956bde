import { mkdtemp, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { behindLinks, diskError, readBytes, realDisk } from "../file/disk.js";
import { programFailure, runProgram } from "../run-program.js";

export interface NginxCheck {
  readonly binary: string;
  /** The file that is to be replaced, and the one that is to replace it. */
  readonly file: string;
  readonly staged: string;
  readonly mainFile: string;
  readonly timeout: Millis;
}

/**
 * Has nginx test the whole configuration with the staged file in the place of the live one, which is
 * not touched. A staged main file beside the live one is tested as it is. Otherwise a private folder
 * gets a main file whose includes lead to the staged one, and links to all that lies beside the live
 * main file, for what is named relative to it. Throws OperatorError with nginx's words.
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
    await test(question, question.staged);
    return;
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
  const failure = programFailure(argv, { timeout }, await runProgram(argv, { timeout }));
  if (failure === undefined) return;
  // The staged file will be gone when the operator reads this.
  const words = failure.replaceAll(staged, file).replace(/\d\S+ \S+ (\[\w+\]) \d+#\d+: /g, "$1 ");
  throw new OperatorError(`nginx refuses the file: ${words}`);
}

/** No configuration includes more deeply; also ends circles. */
const maxDepth = 10;

/** A file and all that it includes, as far as that leads to the one that is to be exchanged. */
interface FileExchange {
  /** The file that is included somewhere. */
  readonly file: string;
  /** What is to be read in its place. */
  readonly by: string;
  /** Writes a private copy and gives its path. */
  copy(text: string): Promise<string>;
  /** What relative paths are relative to: the folder of the main file, wherever they stand. */
  readonly root: string;
}

/**
 * The text of a configuration with each `include` that leads to `file` written out, so that it leads to
 * the other one; undefined if none does. Files on the way there are copied, all else is read where it is.
 */
async function exchanged(
  text: string,
  exchange: FileExchange,
  depth = 0,
): Promise<string | undefined> {
  if (depth > maxDepth) throw new OperatorError("files include each other more than 10 deep");
  const parts: string[] = [];
  let kept = 0;
  for (const found of text.matchAll(/^([ \t]*(?:[^#\n]*[{};])?[ \t]*)include\s+([^\s;]+)\s*;/gm)) {
    const [whole, before = "", pattern = ""] = found;
    const files = await expand(resolve(exchange.root, pattern.replace(/^["']|["']$/g, "")));
    const replaced = await Promise.all(files.map((path) => replacement(path, exchange, depth)));
    if (replaced.every((path) => path === undefined)) continue;
    const includes = files.map((path, index) => `include "${replaced[index] ?? path}";`);
    parts.push(text.slice(kept, found.index), before, includes.join(" "));
    kept = found.index + whole.length;
  }
  return parts.length > 0 ? [...parts, text.slice(kept)].join("") : undefined;
}

async function replacement(
  path: string,
  exchange: FileExchange,
  depth: number,
): Promise<string | undefined> {
  const real = await behindLinks(realDisk, path);
  if (real === exchange.file) return exchange.by;
  const bytes = await readBytes(realDisk, real);
  const text = bytes?.toString("utf8");
  const copy = text?.includes("include") ? await exchanged(text, exchange, depth + 1) : undefined;
  return copy === undefined ? undefined : exchange.copy(copy);
}

/** The files that a pattern stands for, as glob(7) has it: sorted, none with a dot in front. */
async function expand(pattern: string): Promise<readonly string[]> {
  if (!/[*?[]/.test(pattern)) return [pattern];
  const folders = await expand(dirname(pattern));
  const matches = globPattern(basename(pattern));
  const found = await Promise.all(
    folders.map(async (folder) => {
      const names = await readdir(folder).catch(() => []);
      return names.filter((name) => matches.test(name)).map((name) => join(folder, name));
    }),
  );
  return found.flat().sort();
}

function globPattern(glob: string): RegExp {
  const body = glob.replace(/\[!?[^\]]+\]|[\s\S]/g, (part) => {
    if (part === "*") return "[^/]*";
    if (part === "?") return "[^/]";
    if (part.length > 1) return part.replace(/^\[!/, "[^").replaceAll("\\", "\\\\");
    return part.replace(/[\\^$.|+(){}[\]]/g, "\\$&");
  });
  return new RegExp(`^${glob.startsWith(".") ? "" : "(?!\\.)"}${body}$`);
}

/** Whether a main file is the `wanted` one, or includes it. */
export async function loads(mainFile: string, wanted: string): Promise<boolean> {
  const main = await behindLinks(realDisk, mainFile);
  if (main === wanted) return true;
  const text = (await readBytes(realDisk, main))?.toString("utf8") ?? "";
  const copy = async () => "";
  return (await exchanged(text, { file: wanted, by: "", copy, root: dirname(main) })) !== undefined;
}
