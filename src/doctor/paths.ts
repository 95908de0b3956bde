import { constants, type Dirent, openSync, readdirSync, readSync } from "node:fs";
import { basename, dirname, isAbsolute, join } from "node:path";
import { fileURLToPath } from "node:url";
import { suggest } from "../base/suggest.js";
import { withFileDescriptor } from "../files/read-text.js";
import { canAccess, getPathKind, trySyscall } from "../system/paths.js";
import { type Findings, pathWord } from "./finding.js";

export function pathIn(folder: string, path: string): string {
  return isAbsolute(path) ? path : join(folder, path);
}

/** Returns an empty list if the directory cannot be read. */
function entriesOf(folder: string): readonly Dirent[] {
  return trySyscall(() => readdirSync(folder, { withFileTypes: true })) ?? [];
}

/**
 * Explains a missing path by naming its first missing ancestor or a file with a similar name.
 * `hints` selects among several similar names.
 */
export function whyMissing(path: string, hints: readonly string[] = []): string {
  let folder = dirname(path);
  let missing: string | undefined;
  while (folder !== dirname(folder) && getPathKind(folder) === "missing") {
    missing = folder;
    folder = dirname(folder);
  }
  if (missing !== undefined) return `there is no folder ${missing} either`;
  if (getPathKind(folder) !== "folder") return `${folder} is no folder`;
  const near = nearTo(path, hints);
  return near === undefined ? `the folder ${folder} is there` : `there is ${near} instead`;
}

/**
 * Returns a sibling of `path` with a similar name or the same extension. Prefers a file named in
 * `hints`, such as `node2.yaml` for the arguments `--id node2`.
 */
export function nearTo(path: string, hints: readonly string[] = []): string | undefined {
  const [folder, name] = [dirname(path), basename(path)];
  const names = entriesOf(folder).map((entry) => entry.name);
  const ending = /\.[^.]+$/.exec(name)?.[0];
  const alike = ending === undefined ? [] : names.filter((one) => one.endsWith(ending)).sort();
  const hinted = alike.find((one) => hints.includes(one.slice(0, -(ending ?? "").length)));
  const near = hinted ?? suggest(name, names) ?? alike[0];
  return near === undefined ? undefined : join(folder, near);
}

/** Reads the first `bytes` of a file. Returns an empty buffer if the file cannot be read. */
export function beginningOf(path: string, bytes = 256 * 1024): Buffer {
  const buffer = Buffer.alloc(bytes);
  const read = (file: number): number => readSync(file, buffer, 0, bytes, 0);
  return buffer.subarray(0, trySyscall(() => withFileDescriptor(openSync(path, "r"), read)) ?? 0);
}

/** Reads the first 64 KiB of a config file or script, to be searched for ports and paths. */
export function firstTextOf(path: string): string {
  return beginningOf(path, 64 * 1024).toString("utf8");
}

/** Bounds on the number of entries and the directory depth that `findNearbyFile` searches. */
const mostLooked = 5_000;
const deepest = 4;

/**
 * Searches the directories around a missing path for a file with the same name. The search is
 * bounded.
 */
export function findNearby(path: string): string | undefined {
  let top = dirname(path);
  while (getPathKind(top) === "missing" && top !== dirname(top)) top = dirname(top);
  const above = dirname(top);
  // Avoid searching from the root or from a top-level directory above the path.
  const start = above === "/" || dirname(above) === "/" ? top : above;
  if (start === "/" || start === "/tmp") return undefined;
  const name = basename(path);
  let looked = 0;
  const queue: { folder: string; depth: number }[] = [{ folder: start, depth: 0 }];
  for (const { depth, folder } of queue) {
    for (const entry of entriesOf(folder)) {
      looked += 1;
      if (looked > mostLooked) return undefined;
      if (entry.isFile() && entry.name === name) return join(folder, name);
      if (entry.isDirectory() && depth < deepest && entry.name !== "node_modules") {
        queue.push({ folder: join(folder, entry.name), depth: depth + 1 });
      }
    }
  }
  return undefined;
}

/**
 * Returns the shell-quoted path of a file that ships with gossipd, such as `handlers/haproxy.sh`.
 */
export function shipped(file: string): string {
  // The bundle is one directory deeper than the sources.
  const places = ["../../", "../../../"].map((up) =>
    fileURLToPath(new URL(up + file, import.meta.url)),
  );
  return pathWord(places.find((path) => getPathKind(path) === "file") ?? file);
}

/**
 * Returns true if the file is readable, and otherwise adds a failure to `findings`. `sample` names
 * a bundled example file to suggest.
 */
export function isReadableFile(file: string, findings: Findings, sample?: string): boolean {
  const kind = getPathKind(file);
  if (kind === "file") {
    if (canAccess(file, constants.R_OK)) return true;
    findings.fail("this user may not read it", {
      remedy: [`ls -l ${pathWord(file)}`, "run this as the agent's user, or as root"],
    });
    return false;
  }
  if (kind === "folder") {
    findings.fail("is a folder, not a file", {
      cause: "a container makes a folder of a mount whose source is not there",
      remedy: `rmdir ${pathWord(file)}, and put the file there`,
    });
    return false;
  }
  const near = nearTo(file);
  const make =
    sample === undefined
      ? `put the file there`
      : `to begin with: install -D ${shipped(sample)} ${pathWord(file)}`;
  findings.fail("there is no such file", {
    cause: whyMissing(file),
    remedy: near === undefined ? make : `if ${near} is meant, name that; ${make}`,
  });
  return false;
}

/** Checks that a directory is writable, which replacing a file in it atomically requires. */
export function examineFolder(folder: string, what: string, findings: Findings): void {
  const kind = getPathKind(folder);
  if (kind === "missing") {
    findings.fail(`there is no folder ${folder}, ${what}`, {
      remedy: `mkdir -p ${pathWord(folder)}`,
    });
  } else if (kind !== "folder") findings.fail(`${folder} is no folder, ${what}`);
  else if (!canAccess(folder, constants.W_OK)) {
    findings.fail(`this user may not write into ${folder}, ${what}`, {
      cause: "a file is replaced as a whole, by a new one in the same folder",
      remedy: `chown $(id -un) ${pathWord(folder)}, or run the agent as the folder's owner`,
    });
  }
}
