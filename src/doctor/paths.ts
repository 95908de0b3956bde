import { constants, type Dirent, openSync, readdirSync, readSync } from "node:fs";
import { basename, dirname, isAbsolute, join } from "node:path";
import { fileURLToPath } from "node:url";
import { suggest } from "../base/suggest.js";
import { withFile } from "../files/read-text.js";
import { isAllowed, kindOfPath, unlessRefused } from "../system/paths.js";
import { type Findings, pathWord } from "./finding.js";

export function pathIn(folder: string, path: string): string {
  return isAbsolute(path) ? path : join(folder, path);
}

/** None if the folder cannot be read. */
function entriesOf(folder: string): readonly Dirent[] {
  return unlessRefused(() => readdirSync(folder, { withFileTypes: true })) ?? [];
}

/**
 * Why nothing is at a path: the first of its folders that is missing too, or a name that is alike; of
 * several one that `hints` name.
 */
export function whyMissing(path: string, hints: readonly string[] = []): string {
  let folder = dirname(path);
  let missing: string | undefined;
  while (folder !== dirname(folder) && kindOfPath(folder) === "missing") {
    missing = folder;
    folder = dirname(folder);
  }
  if (missing !== undefined) return `there is no folder ${missing} either`;
  if (kindOfPath(folder) !== "folder") return `${folder} is no folder`;
  const near = nearTo(path, hints);
  return near === undefined ? `the folder ${folder} is there` : `there is ${near} instead`;
}

/**
 * A path in the same folder with a name that is alike, or one with the same ending: best one that `hints`
 * name, such as `node2.yaml` for the words `--id node2`.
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

/** The beginning of a file; empty if it cannot be read. */
export function beginningOf(path: string, bytes = 256 * 1024): Buffer {
  const buffer = Buffer.alloc(bytes);
  const read = (file: number): number => readSync(file, buffer, 0, bytes, 0);
  return buffer.subarray(0, unlessRefused(() => withFile(openSync(path, "r"), read)) ?? 0);
}

/** As much of a configuration or script as is searched for ports and paths. */
export function firstTextOf(path: string): string {
  return beginningOf(path, 64 * 1024).toString("utf8");
}

/** A search gives up after so many names, and goes no deeper than so many folders. */
const mostLooked = 5_000;
const deepest = 4;

/** A file of the same name near a path that leads nowhere; undefined if a short look finds none. */
export function findNearby(path: string): string | undefined {
  let top = dirname(path);
  while (kindOfPath(top) === "missing" && top !== dirname(top)) top = dirname(top);
  const above = dirname(top);
  // Whole systems are not searched.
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

/** A file that comes with gossipd, such as `handlers/haproxy.sh`, as one word of a command line. */
export function shipped(file: string): string {
  // A bundle lies one folder deeper than the sources.
  const places = ["../../", "../../../"].map((up) =>
    fileURLToPath(new URL(up + file, import.meta.url)),
  );
  return pathWord(places.find((path) => kindOfPath(path) === "file") ?? file);
}

/** Whether a file is there to be read; a fault if it is not. `sample` is one that is {@link shipped}. */
export function isReadableFile(file: string, findings: Findings, sample?: string): boolean {
  const kind = kindOfPath(file);
  if (kind === "file") {
    if (isAllowed(file, constants.R_OK)) return true;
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

/** A file that is replaced needs a folder that may be written. */
export function examineFolder(folder: string, what: string, findings: Findings): void {
  const kind = kindOfPath(folder);
  if (kind === "missing") {
    findings.fail(`there is no folder ${folder}, ${what}`, {
      remedy: `mkdir -p ${pathWord(folder)}`,
    });
  } else if (kind !== "folder") findings.fail(`${folder} is no folder, ${what}`);
  else if (!isAllowed(folder, constants.W_OK)) {
    findings.fail(`this user may not write into ${folder}, ${what}`, {
      cause: "a file is replaced as a whole, by a new one in the same folder",
      remedy: `chown $(id -un) ${pathWord(folder)}, or run the agent as the folder's owner`,
    });
  }
}
