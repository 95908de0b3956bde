import { readdir, readFile, stat } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Instant } from "../../base/units.js";
import type { Environment } from "../../system/process-group.js";
import {
  listProcesses,
  type ProcessEntry,
  readProcessArgs,
  readProcessEnvironment,
  readProcessLink,
  sharesRootDirectory,
} from "../../system/processes.js";
import { KnownText } from "../file/disk.js";
import { SoughtProcess } from "../sought-process.js";
import { type ConfigSurroundings, unixPath } from "./config-text.js";
import { isHaproxy } from "./process-table.js";

/**
 * How HAProxy was launched, which determines how its config is interpreted and how it can be
 * controlled.
 *
 * Paths are as seen from this process, even if HAProxy runs in another container.
 */
export interface HaproxyStart {
  /**
   * The process that loads the config (the master, if there is one), or undefined if none is
   * visible.
   */
  readonly process: ProcessEntry | undefined;
  /** Path of the executable, or undefined if it is unknown or in another container. */
  readonly program?: string | undefined;
  /** Working directory, against which relative paths are resolved. */
  readonly folder: string;
  /** The config files and directories, in load order. */
  readonly configurations: readonly string[];
  readonly masterSocket?: string | undefined;
  readonly pidFile?: string | undefined;
  readonly variables: Environment;
}

/**
 * Environment variables that a master passes to itself on re-exec. They would make `haproxy -c`
 * behave like a master.
 */
const handedOver = /^HAPROXY_(MWORKER|PROCESSES$|LOAD_SUCCESS$)/;

/**
 * Finds how the HAProxy that loads `file` was launched. If none is running, assumes the defaults of
 * the Debian package.
 */
export async function findStart(file: string): Promise<HaproxyStart> {
  const loads = async (start: HaproxyStart) => (await filesOf(start, file)).own >= 0;
  const all = (await listProcesses()).filter(isHaproxy);
  const pids = new Set(all.map(({ pid }) => pid));
  for (const process of all.filter(({ ppid }) => !pids.has(ppid))) {
    const start = await startOfHaproxy(process);
    if (start !== undefined && (await loads(start))) return start;
  }
  const debian = await debianStart();
  return (await loads(debian)) ? debian : unknownStart(file);
}

/** Returns the fallback assumption that HAProxy loads only `file`. */
function unknownStart(file: string): HaproxyStart {
  const folder = process.cwd();
  return { process: undefined, folder, configurations: [file], variables: process.env };
}

/** Returns all config files in load order. `own` is the index of `file` among them, or -1. */
async function filesOf({ configurations }: HaproxyStart, file: string) {
  const files = (await Promise.all(configurations.map(filesAt))).flat();
  const sames = await Promise.all(files.map((path) => isSameFile(path, file)));
  return { files, own: sames.indexOf(true) };
}

/**
 * Reads the launch details of a process. Returns undefined if it has exited or has no command line.
 */
async function startOfHaproxy(entry: ProcessEntry): Promise<HaproxyStart | undefined> {
  const { pid } = entry;
  const [words, cwd = "/", program, isHere = true, variables = process.env] = await Promise.all([
    readProcessArgs(pid),
    readProcessLink(pid, "cwd"),
    readProcessLink(pid, "exe"),
    sharesRootDirectory(pid),
    readProcessEnvironment(pid),
  ]);
  // Ignore short-lived `haproxy -c` processes.
  if (words === undefined || words.includes("-c")) return undefined;
  // Files in another container are reached through /proc/PID.
  const places = isHere
    ? { root: "", folder: cwd }
    : { root: `/proc/${pid}/root`, folder: `/proc/${pid}/cwd` };
  const own = Object.entries(variables).filter(([name]) => !handedOver.test(name));
  return {
    ...readStart(words.slice(1), places),
    process: entry,
    program: isHere ? program : undefined,
    variables: Object.fromEntries(own),
  };
}

async function debianStart(): Promise<HaproxyStart> {
  const settings = readSettings(await readFile("/etc/default/haproxy", "utf8").catch(() => ""));
  const start = readStart(debianCommandLine(settings), { root: "", folder: "/" });
  const hasMaster = await stat(start.masterSocket ?? "").catch(() => undefined);
  const masterSocket = hasMaster && start.masterSocket;
  return { ...start, masterSocket, process: undefined, variables: { ...process.env, ...settings } };
}

/**
 * Resolves the paths in a command line. `mounts` gives the process's root and working directory as
 * seen from this process.
 */
function readStart(words: readonly string[], places: { root: string; folder: string }) {
  const line = readCommandLine(words);
  const placeIn = (folder: string, path: string): string =>
    isAbsolute(path) ? places.root + path : join(folder, path);
  const folder = placeIn(places.folder, line.folder ?? "");
  const place = (path: string): string => placeIn(folder, path);
  return {
    folder,
    configurations: line.configurations.map(place),
    masterSocket: line.masterSocket && place(line.masterSocket),
    pidFile: line.pidFile && place(line.pidFile),
  };
}

/** Expands a config directory as HAProxy does: its `*.cfg` files, sorted and without dotfiles. */
async function filesAt(path: string): Promise<readonly string[]> {
  const names = await readdir(path).catch(() => undefined);
  if (names === undefined) return [path];
  const loaded = names.filter((name) => name.endsWith(".cfg") && !name.startsWith("."));
  return loaded.sort().map((name) => join(path, name));
}

async function isSameFile(one: string, other: string): Promise<boolean> {
  if (one === other) return true;
  const [first, second] = await Promise.all([one, other].map((path) => stat(path).catch(() => {})));
  return first !== undefined && first.dev === second?.dev && first.ino === second.ino;
}

/** Command-line options that take an argument. */
const withValue = new Set(["-C", "-L", "-N", "-S", "-cc", "-f", "-m", "-n", "-p", "-x"]);

/** Parses HAProxy's command-line arguments (management guide, section 3). */
export function readCommandLine(words: readonly string[]) {
  const configurations: string[] = [];
  const last = new Map<string, string>();
  const rest = words.values();
  for (const word of rest) {
    if (word === "--") configurations.push(...rest);
    // The PIDs after -sf and -st are not options and are skipped.
    const value = withValue.has(word) ? rest.next().value : undefined;
    if (value === undefined) continue;
    if (word === "-f") configurations.push(value);
    else last.set(word, value);
  }
  const socket = last.get("-S")?.split(",")[0];
  return {
    configurations,
    folder: last.get("-C"),
    masterSocket: socket && unixPath(socket),
    pidFile: last.get("-p"),
  };
}

/**
 * Returns the command line of Debian's systemd unit with the overrides from `/etc/default/haproxy`.
 * Used while HAProxy is not running.
 */
export function debianCommandLine(settings: Readonly<Record<string, string>>): readonly string[] {
  const {
    CONFIG = "/etc/haproxy/haproxy.cfg",
    PIDFILE = "/run/haproxy.pid",
    EXTRAOPTS = "-S /run/haproxy-master.sock",
  } = settings;
  return ["-f", CONFIG, "-p", PIDFILE, ...EXTRAOPTS.split(/\s+/).filter(Boolean)];
}

/** Parses the subset of systemd's `EnvironmentFile=` syntax that is commonly used for HAProxy. */
export function readSettings(text: string): Readonly<Record<string, string>> {
  const pairs = text.split(/\r?\n/).flatMap((line) => {
    const [, name, value = ""] = /^\s*(?:export\s+)?([A-Za-z_]\w*)=(.*?)\s*$/.exec(line) ?? [];
    if (name === undefined) return [];
    return [[name, value.replace(/^(["'])(.*)\1$/, "$2")] as const];
  });
  return Object.fromEntries(pairs);
}

/**
 * Tracks how HAProxy was launched and which other config files it loads, and detects changes to
 * either.
 */
export class AroundHaproxy {
  /** The launch details as of the last {@link refresh}. */
  start: HaproxyStart;
  /**
   * The config context as of the last {@link refresh}. The object is replaced only when its
   * contents change.
   */
  surroundings: ConfigSurroundings = { before: [], after: [], variables: process.env };
  readonly file: string;
  readonly #sought: SoughtProcess<HaproxyStart>;
  #files: readonly KnownText[] = [];
  #own = 0;

  constructor(file: string, now: () => Instant) {
    this.file = file;
    this.#sought = new SoughtProcess(() => findStart(file), now);
    this.start = unknownStart(file);
  }

  /** Returns all config files in load order, with `staged` substituted for the managed file. */
  filesWith(staged: string): readonly string[] {
    return this.#files.map(({ path }, index) => (index === this.#own ? staged : path));
  }

  async look(): Promise<void> {
    this.start = await this.#sought.find();
    const { files, own } = await filesOf(this.start, this.file);
    // If the managed file was removed, keep its position in the list.
    if (own >= 0 || this.#files.length === 0) {
      this.#own = Math.max(own, 0);
      const known = new Map(this.#files.map((one) => [one.path, one]));
      this.#files = files.map((path) => known.get(path) ?? new KnownText(path));
    }
    // Unreadable files are ignored here, because `haproxy -c` reports them.
    const textOf = async (one: KnownText) => (await one.read().catch(() => undefined))?.text ?? "";
    const texts = await Promise.all(
      this.#files.map((one, index) => (index === this.#own ? "" : textOf(one))),
    );
    const surroundings = {
      before: texts.slice(0, this.#own),
      after: texts.slice(this.#own + 1),
      variables: this.start.variables,
    };
    if (!isDeepStrictEqual(surroundings, this.surroundings)) this.surroundings = surroundings;
  }

  /** Call this when the serving process changes, because it may have been launched differently. */
  lookAnew(): void {
    this.#sought.seekAnew();
  }
}
