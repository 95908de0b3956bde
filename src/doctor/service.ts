import { constants } from "node:fs";
import { basename, dirname, extname } from "node:path";
import { parseFirstCommand } from "../base/shell-words.js";
import { runProgram } from "../lb/run-program.js";
import { getPortState, readListeningSockets } from "../system/listeners.js";
import { canAccess, getPathKind } from "../system/paths.js";
import { Findings, type Found, pathWord } from "./finding.js";
import { firstTextOf, nearTo, pathIn, whyMissing } from "./paths.js";
import { type CommandPlace, findProgram } from "./programs.js";
import { examineProgram } from "./script.js";

/** How long a service may run when started with `-try`. */
const tryTime = 3_000;

/** Interpreters that take a script file as an argument. */
const interpreters = /^(sh|bash|dash|ash|python[\d.]*|node|perl|ruby|php|java)$/;

/**
 * Checks whether a service's command line can start on this machine: its program, and the paths
 * named in its arguments and config files. If `shouldStart` is set, also runs the service briefly
 * and captures its output.
 */
export async function examineService(command: string, place: CommandPlace, tries: boolean) {
  const findings = new Findings("service", `service ${command}`);
  const { words } = parseFirstCommand(command);
  const [program = "", ...rest] = words;
  if (program === "") return findings.skip("only a shell can tell what it runs");
  await examineCommand(words, place, findings);
  const listens = await examinePort(intendedPort(rest, configsOf(rest, place.folder)), findings);
  if (tries && !listens) await tryIt(command, place.folder, findings);
  if (findings.all.length > 0) return findings.all;
  return findings.ok("its program, and the files and folders that it names, are there");
}

/** Checks that the program exists, along with the paths named in its arguments and config files. */
export async function examineCommand(
  [program = "", ...rest]: readonly string[],
  { folder, path }: CommandPlace,
  findings: Findings,
): Promise<void> {
  const own = findings.about(`program ${program}`);
  if (program.includes("/")) {
    await examineProgram({ file: pathIn(folder, program), path, findings: own });
  } else if (findProgram(program, path) === undefined) {
    const remedy = `install ${program}, or write its whole path (PATH is ${path})`;
    own.fail("there is no such program in the PATH", { remedy });
  }
  const runsFile =
    interpreters.test(basename(program)) && !rest.some((word) => /^-[cem]$/.test(word));
  const script = rest.find((word) => !word.startsWith("-"));
  if (runsFile && script !== undefined && getPathKind(pathIn(folder, script)) === "missing") {
    const cause = whyMissing(pathIn(folder, script));
    own.fail(`there is no file ${script}, which ${program} is to run`, { cause });
  }
  for (const named of namedPaths(rest, folder)) examinePath(named, rest, findings);
  for (const config of configsOf(rest, folder)) examinePathsIn(config, findings);
}

/** Returns the existing config files named on a command line. */
export function configsOf(words: readonly string[], folder: string): readonly string[] {
  const named = namedPaths(words, folder).filter(({ what }) => what === "file");
  const paths = new Set(named.map(({ path }) => path));
  return [...paths].filter((path) => getPathKind(path) === "file");
}

interface NamedPath {
  readonly path: string;
  /**
   * Expected type of the path. `new` is a file that the program creates, so only its directory must
   * exist.
   */
  readonly what: "file" | "folder" | "new" | "any";
  /** The option that the path belongs to, or an empty string for a positional argument. */
  readonly option: string;
}

/**
 * Finds the arguments that look like paths, and infers the expected type of each from its option
 * name.
 */
function namedPaths(words: readonly string[], folder: string): readonly NamedPath[] {
  return words.flatMap((word, index) => {
    const [, joined, value] = /^(--?[\w-]+)=(.+)$/s.exec(word) ?? [];
    const before = words[index - 1] ?? "";
    const option = joined ?? (before.startsWith("-") && !before.includes("=") ? before : "");
    // Strip HAProxy socket options, as in `-S /run/haproxy-master.sock,mode,600`.
    const path = (value ?? word).replace(/(?<=\w),(mode|uid|gid|user|group|level),.*$/s, "");
    const isPath = /^\.{0,2}\//.test(path) || (option !== "" && /\w\/\w/.test(path));
    if (!isPath || path.startsWith("-") || /^\w+:\/\//.test(path) || path.includes("$")) return [];
    return [{ path: pathIn(folder, path), what: kindByName(option, path), option }];
  });
}

function kindByName(option: string, path: string): NamedPath["what"] {
  if (/dir|folder|(^|-)root|(^|-)wal$|data$/i.test(option)) return "folder";
  if (/pid|log|sock|out/i.test(option)) return "new";
  if (/conf|cert|key|(^|-)ca$|pem|file/i.test(option) || option === "-c") return "file";
  return /^\.(ya?ml|json|toml|ini|conf|cfg|crt|key|pem|properties|xml)$/.test(extname(path))
    ? "file"
    : "any";
}

function examinePath(named: NamedPath, hints: readonly string[], all: Findings): void {
  const { option, path, what } = named;
  const findings = all.about(option === "" ? path : `${option} ${path}`);
  const kind = getPathKind(path);
  const word = pathWord(path);
  if (what === "new") {
    if (getPathKind(dirname(path)) !== "folder") {
      findings.fail(`the folder ${dirname(path)} is missing, in which the service is to write`, {
        remedy: `mkdir -p ${pathWord(dirname(path))}`,
      });
    }
  } else if (kind === "missing" && what === "folder") {
    findings.fail("there is no such folder", { remedy: `mkdir -p ${word}` });
  } else if (kind === "missing") {
    const near = nearTo(path, hints);
    const remedy = near
      ? [`cp ${pathWord(near)} ${word}`, "or name the one that is there"]
      : `mkdir -p ${pathWord(dirname(path))}, and put the file there`;
    findings.fail("there is no such file", { cause: whyMissing(path, hints), remedy });
  } else if (kind === "folder" && what === "file") {
    findings.fail("is a folder, not a file", {
      cause: "a container makes a folder of a mount whose source is not there",
      remedy: `remove the folder (rmdir ${word}) and put the file there`,
    });
  } else if (kind === "file" && what === "folder") {
    findings.fail("is a file, not a folder");
  } else if (what === "folder" && !canAccess(path, constants.W_OK)) {
    findings.fail("may not be written by this user", { remedy: `chown $(id -u) ${word}` });
  } else if (kind === "file" && !canAccess(path, constants.R_OK)) {
    findings.fail("may not be read by this user", { remedy: `chmod a+r ${word}` });
  }
}

/** Config keys whose values are directories, and keys whose values are files that must exist. */
const folderKey = /dir(ectory)?|folder|(^|_|-)root$|path$/i;
const fileKey = /(cert|key|ca|pem|secret)(_?-?(file|path))?$/i;

/**
 * Checks the paths in a config file. Works for any format that has a key and its value on one line.
 */
function examinePathsIn(config: string, all: Findings): void {
  const text = firstTextOf(config);
  const tlsIsOff = /\b(enable_)?(ssl|tls)(_enabled)?["']?\s*[:=]\s*(false|no|off)\b/i.test(text);
  for (const [index, line] of text.split("\n").entries()) {
    if (/^\s*(#|;|\/\/)/.test(line)) continue;
    const [, key = "", path = ""] = /([\w.-]+)["']?\s*[:=]\s*["']?(\/[^\s"',#;]+)/.exec(line) ?? [];
    if (path === "" || getPathKind(path) !== "missing") continue;
    const findings = all.about(`${config}, line ${index + 1}: ${key}`);
    if (fileKey.test(key)) {
      if (tlsIsOff) continue;
      findings.fail(`there is no file ${path}`, {
        cause: whyMissing(path),
        remedy: `put the file there, or change line ${index + 1} of ${config}`,
      });
    } else {
      const folder = folderKey.test(key) && extname(path) === "" ? path : dirname(path);
      if (getPathKind(folder) !== "missing") continue;
      findings.fail(`there is no folder ${folder}`, { remedy: `mkdir -p ${pathWord(folder)}` });
    }
  }
}

/**
 * Returns the port that the service is configured to listen on, from its command line or config
 * files.
 */
function intendedPort(words: readonly string[], configs: readonly string[]): number | undefined {
  const flagged = words.map((word, index) => {
    const joined = /^--?(?:[\w-]+-)?port=(\d+)$/.exec(word)?.[1];
    return /^(-p|--?(?:[\w-]+-)?port)$/.test(word) ? words[index + 1] : joined;
  });
  const portKey = /^\s*["']?(?:listen_?|server_?)?port["']?\s*[:=]\s*["']?(\d+)/im;
  const configured = configs.map((config) => portKey.exec(firstTextOf(config))?.[1]);
  return [...flagged, ...configured].map(Number).find((port) => port > 0 && port < 65_536);
}

/** Returns true if a process listens on `port`, even if only on loopback. */
async function examinePort(port: number | undefined, findings: Findings): Promise<boolean> {
  if (port === undefined) return false;
  const listeners = await readListeningSockets();
  const { listens, others } = getPortState(listeners, port);
  if (listens === "yes") findings.ok(`listens on port ${port}`);
  if (listens === "loopback") {
    findings.warn(`listens on port ${port} of 127.0.0.1 alone: no other machine reaches it`, {
      remedy: "have it listen on 0.0.0.0, or on the address that the balancer has",
    });
  }
  if (listens === "no") {
    findings.fail(`nothing listens on port ${port}`, {
      cause: others.length === 0 ? undefined : `ports that are open here: ${others.join(", ")}`,
      remedy: "start it, with -try to see what it says",
    });
  }
  return listens === "yes" || listens === "loopback";
}

async function tryIt(command: string, folder: string, findings: Findings): Promise<Found> {
  const limits = { timeout: tryTime, cwd: folder };
  const { code, output, signal, timedOut } = await runProgram(["/bin/sh", "-c", command], limits);
  const words = output.trim().split("\n").slice(-3).join(" | ");
  const cause = words === "" ? undefined : `it says: ${words}`;
  if (timedOut) {
    const found = "was started to try it, kept running, and was ended again";
    return findings.warn(found, { cause, remedy: `start it: ${command}` });
  }
  const end = code === undefined ? signal : `status ${code}`;
  return findings.fail(`was started to try it and ended at once, with ${end}`, { cause });
}
