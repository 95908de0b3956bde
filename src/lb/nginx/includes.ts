import { readdir } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { OperatorError } from "../../base/errors.js";
import { behindLinks, readBytes, realDisk } from "../file/disk.js";

/** Maximum include depth. Also breaks include cycles. */
const maxDepth = 10;

/** Describes the substitution of one included file for another. */
interface FileExchange {
  /** The included file to replace. */
  readonly file: string;
  /** The file to include instead. */
  readonly by: string;
  /** Writes `text` to a temporary file and returns its path. */
  copy(text: string): Promise<string>;
  /** Directory of the main file. nginx resolves all relative includes against it. */
  readonly root: string;
}

/**
 * Rewrites every `include` that leads to `substitution.file` so that it leads to the replacement.
 * Intermediate files are copied, and all others are included in place. Returns undefined if no
 * include leads to the file.
 */
export async function exchanged(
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

async function replacement(path: string, exchange: FileExchange, depth: number) {
  const real = await behindLinks(realDisk, path);
  if (real === exchange.file) return exchange.by;
  const text = (await readBytes(realDisk, real))?.toString("utf8");
  const copy = text?.includes("include") ? await exchanged(text, exchange, depth + 1) : undefined;
  return copy === undefined ? undefined : exchange.copy(copy);
}

/** Expands a glob(7) pattern. The result is sorted, and wildcards do not match dotfiles. */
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

/** Returns true if `mainFile` is the `target` file or includes it. */
export async function loadsFile(mainFile: string, wanted: string): Promise<boolean> {
  const main = await behindLinks(realDisk, mainFile);
  if (main === wanted) return true;
  const text = (await readBytes(realDisk, main))?.toString("utf8") ?? "";
  const copy = async () => "";
  return (await exchanged(text, { file: wanted, by: "", copy, root: dirname(main) })) !== undefined;
}
