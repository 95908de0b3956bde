import { constants, type Dirent, openSync, readdirSync, readSync, statSync } from "node:fs";
import { basename, dirname, isAbsolute, join } from "node:path";
import { findClosestMatch } from "../../base/input/suggest.ts";
import {
  fileTooLargeError,
  maxProxyConfigBytes,
  withFileDescriptor,
} from "../../system/files/read-text.ts";
import { findPackageRoot } from "../../system/package-root.ts";
import { canAccess, getPathKind, trySyscall } from "../../system/paths.ts";
import { type FindingCollector, quotePath } from "../finding.ts";

export function resolvePathIn(directory: string, path: string): string {
  return isAbsolute(path) ? path : join(directory, path);
}

/** Lists a directory's entries, or returns an empty list if it cannot be read. */
function listDirectory(directory: string): readonly Dirent[] {
  return trySyscall(() => readdirSync(directory, { withFileTypes: true })) ?? [];
}

/**
 * Explains a missing path by naming its first missing ancestor or a file with a similar name.
 * `hints` selects among several similar names.
 */
export function explainMissingPath(path: string, hints: readonly string[] = []): string {
  let directory = dirname(path);
  let missing: string | undefined;
  while (directory !== dirname(directory) && getPathKind(directory) === "missing") {
    missing = directory;
    directory = dirname(directory);
  }
  if (missing !== undefined) return `the directory ${missing} does not exist`;
  if (getPathKind(directory) !== "directory") return `${directory} is not a directory`;
  const similar = findSimilarPath(path, hints);
  return similar === undefined
    ? `the directory ${directory} exists but does not contain a file with that name`
    : `a similar file exists: ${similar}`;
}

/**
 * Returns a sibling of `path` with a similar name or the same extension. Prefers a file named in
 * `hints`, such as `node2.yaml` for the arguments `--id node2`.
 */
export function findSimilarPath(path: string, hints: readonly string[] = []): string | undefined {
  const [directory, name] = [dirname(path), basename(path)];
  const names = listDirectory(directory).map((entry) => entry.name);
  const extension = /\.[^.]+$/.exec(name)?.[0];
  const candidates =
    extension === undefined
      ? []
      : names.filter((candidate) => candidate.endsWith(extension)).sort();
  const hinted = candidates.find((candidate) =>
    hints.includes(candidate.slice(0, -(extension ?? "").length)),
  );
  const similar = hinted ?? findClosestMatch(name, names) ?? candidates[0];
  return similar === undefined ? undefined : join(directory, similar);
}

/** Reads the first `bytes` of a file. Returns an empty buffer if the file cannot be read. */
export function readFileHead(path: string, bytes = 256 * 1024): Buffer {
  const buffer = Buffer.alloc(bytes);
  const read = (fd: number): number => readSync(fd, buffer, 0, bytes, 0);
  return buffer.subarray(0, trySyscall(() => withFileDescriptor(openSync(path, "r"), read)) ?? 0);
}

/** Reads the first 64 KiB of a config file or script, to be searched for ports and paths. */
export function readTextHead(path: string): string {
  return readFileHead(path, 64 * 1024).toString("utf8");
}

/** Bounds on the number of entries and the directory depth that `findNearbyFile` searches. */
const maxSearchEntries = 5_000;
const maxSearchDepth = 4;

/**
 * Searches the directories around a missing path for a file with the same name. The search is
 * bounded.
 */
export function findNearbyFile(path: string): string | undefined {
  let ancestor = dirname(path);
  while (getPathKind(ancestor) === "missing" && ancestor !== dirname(ancestor))
    ancestor = dirname(ancestor);
  const parent = dirname(ancestor);
  // The search normally starts one level above the nearest existing ancestor, unless that would be
  // `/` or a top-level directory such as `/etc`.
  const start = parent === "/" || dirname(parent) === "/" ? ancestor : parent;
  if (start === "/" || start === "/tmp") return undefined;
  const name = basename(path);
  let visited = 0;
  const queue: { directory: string; depth: number }[] = [{ directory: start, depth: 0 }];
  for (const { depth, directory } of queue) {
    for (const entry of listDirectory(directory)) {
      visited += 1;
      if (visited > maxSearchEntries) return undefined;
      if (entry.isFile() && entry.name === name) return join(directory, name);
      if (entry.isDirectory() && depth < maxSearchDepth && entry.name !== "node_modules") {
        queue.push({ directory: join(directory, entry.name), depth: depth + 1 });
      }
    }
  }
  return undefined;
}

/**
 * Returns the shell-quoted path of a file that ships with gossipd, such as `handlers/haproxy.sh`.
 */
export function quoteBundledFilePath(file: string): string {
  const path = join(findPackageRoot(), file);
  return quotePath(getPathKind(path) === "file" ? path : file);
}

/**
 * Returns true if the file is readable, and otherwise adds a failure to `findings`. `sample` names
 * a bundled example file to suggest.
 */
export function checkReadableFile(
  file: string,
  findings: FindingCollector,
  sample?: string,
): boolean {
  const kind = getPathKind(file);
  if (kind === "other") {
    findings.fail("not a regular file", { remedy: "use the path of the configuration file" });
  } else if (kind === "file" && statSync(file).size > maxProxyConfigBytes) {
    findings.fail(fileTooLargeError(maxProxyConfigBytes).message, {
      remedy: `check that this is the configuration file: head -c 500 ${quotePath(file)}`,
    });
  } else if (kind === "file") {
    if (canAccess(file, constants.R_OK)) return true;
    findings.fail("not readable by the current user", {
      remedy: [`ls -l ${quotePath(file)}`, "run gossipd doctor as the agent's user or as root"],
    });
  } else if (kind === "directory") {
    const mountDetails = {
      cause: "Docker creates a directory when the source of a bind mount does not exist",
      remedy: `remove the directory (rmdir ${quotePath(file)}) and create the file`,
    };
    const otherDetails = { remedy: "use the path of the configuration file" };
    findings.fail(
      "expected a file but found a directory",
      listDirectory(file).length === 0 ? mountDetails : otherDetails,
    );
  } else {
    const similar = findSimilarPath(file);
    const createRemedy =
      sample === undefined
        ? "create the file"
        : `copy the sample file: install -D ${quoteBundledFilePath(sample)} ${quotePath(file)}`;
    findings.fail("file does not exist", {
      cause: explainMissingPath(file),
      remedy:
        similar === undefined
          ? createRemedy
          : `if you meant ${similar}, use that path; otherwise, ${createRemedy}`,
    });
  }
  return false;
}

/**
 * Checks that a directory exists and is writable. Write access is needed to replace a file in it
 * atomically.
 */
export function checkWritableDirectory(
  directory: string,
  purpose: string,
  findings: FindingCollector,
): void {
  const kind = getPathKind(directory);
  if (kind === "missing") {
    findings.fail(`the directory ${directory} does not exist (${purpose})`, {
      remedy: `mkdir -p ${quotePath(directory)}`,
    });
  } else if (kind !== "directory") findings.fail(`${directory} is not a directory (${purpose})`);
  else if (!canAccess(directory, constants.W_OK)) {
    findings.fail(`the directory ${directory} is not writable by the current user (${purpose})`, {
      cause: "files are replaced atomically, which requires write access to the parent directory",
      remedy: `run the agent as the directory's owner, or run: chown $(id -un) ${quotePath(directory)}`,
    });
  }
}
