import { readdir, readFile, stat } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Instant } from "../../base/units.js";
import type { Environment } from "../../system/process-group.js";
import {
  allProcesses,
  argumentsOf,
  linkOf,
  type ProcessEntry,
  sharesPaths,
  variablesOf,
} from "../../system/processes.js";
import { KnownText } from "../file/disk.js";
import { SoughtProcess } from "../sought-process.js";
import { type ConfigSurroundings, unixPath } from "./config-text.js";
import { isHaproxy } from "./process-table.js";

/**
 * How HAProxy was started: what its file means, and what it can be told, depends on that.
 *
 * Paths are as this process sees them, also those of an HAProxy in another container.
 */
export interface HaproxyStart {
  /** The process that loads files: the master, if there is one. undefined: none runs that can be seen. */
  readonly process: ProcessEntry | undefined;
  /** Its program; undefined if that is unknown, or runs only where it is. */
  readonly program?: string | undefined;
  /** What relative paths are relative to. */
  readonly folder: string;
  /** The files and folders that it loads, in their order. */
  readonly configurations: readonly string[];
  readonly masterSocket?: string | undefined;
  readonly pidFile?: string | undefined;
  readonly variables: Environment;
}

/** By these variables a master hands over to its successor. A checker that had them would take itself for one. */
const handedOver = /^HAPROXY_(MWORKER|PROCESSES$|LOAD_SUCCESS$)/;

/** How the HAProxy that loads `file` was started; if none does, how Debian's package would start it. */
export async function findStart(file: string): Promise<HaproxyStart> {
  const loads = async (start: HaproxyStart) => (await filesOf(start, file)).own >= 0;
  const all = (await allProcesses()).filter(isHaproxy);
  const pids = new Set(all.map(({ pid }) => pid));
  for (const process of all.filter(({ parent }) => !pids.has(parent))) {
    const start = await startOfHaproxy(process);
    if (start !== undefined && (await loads(start))) return start;
  }
  const debian = await debianStart();
  return (await loads(debian)) ? debian : unknownStart(file);
}

/** What the driver assumes if it finds nothing: HAProxy loads this file alone. */
function unknownStart(file: string): HaproxyStart {
  const folder = process.cwd();
  return { process: undefined, folder, configurations: [file], variables: process.env };
}

/** All files that it loads, in their order, and which of them is `file`: -1 if none is. */
async function filesOf({ configurations }: HaproxyStart, file: string) {
  const files = (await Promise.all(configurations.map(filesAt))).flat();
  const sames = await Promise.all(files.map((path) => isSameFile(path, file)));
  return { files, own: sames.indexOf(true) };
}

/** undefined if it has ended, or has no command line. */
async function startOfHaproxy(entry: ProcessEntry): Promise<HaproxyStart | undefined> {
  const { pid } = entry;
  const [words, cwd = "/", program, isHere = true, variables = process.env] = await Promise.all([
    argumentsOf(pid),
    linkOf(pid, "cwd"),
    linkOf(pid, "exe"),
    sharesPaths(pid),
    variablesOf(pid),
  ]);
  // A checker of the same file comes and goes.
  if (words === undefined || words.includes("-c")) return undefined;
  // Files of another container are seen by way of the process.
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

/** `places`: where its root and its working folder are seen from here. */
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

/** Of a folder HAProxy loads what ends with `.cfg`, sorted, and nothing that begins with a dot. */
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

/** Options that take the next word. */
const withValue = new Set(["-C", "-L", "-N", "-S", "-cc", "-f", "-m", "-n", "-p", "-x"]);

/** Reads the words behind the program's name as HAProxy does (its management guide, section 3). */
export function readCommandLine(words: readonly string[]) {
  const configurations: string[] = [];
  const last = new Map<string, string>();
  const rest = words.values();
  for (const word of rest) {
    if (word === "--") configurations.push(...rest);
    // The process ids behind -sf and -st are no options, and nothing that concerns us.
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
 * The command line of Debian's unit, with what `/etc/default/haproxy` sets: for a time in which no HAProxy
 * runs that could be asked.
 */
export function debianCommandLine(settings: Readonly<Record<string, string>>): readonly string[] {
  const {
    CONFIG = "/etc/haproxy/haproxy.cfg",
    PIDFILE = "/run/haproxy.pid",
    EXTRAOPTS = "-S /run/haproxy-master.sock",
  } = settings;
  return ["-f", CONFIG, "-p", PIDFILE, ...EXTRAOPTS.split(/\s+/).filter(Boolean)];
}

/** The variables of a file for systemd's `EnvironmentFile=`, as far as people use it for HAProxy. */
export function readSettings(text: string): Readonly<Record<string, string>> {
  const pairs = text.split(/\r?\n/).flatMap((line) => {
    const [, name, value = ""] = /^\s*(?:export\s+)?([A-Za-z_]\w*)=(.*?)\s*$/.exec(line) ?? [];
    if (name === undefined) return [];
    return [[name, value.replace(/^(["'])(.*)\1$/, "$2")] as const];
  });
  return Object.fromEntries(pairs);
}

/** Knows how the HAProxy behind a file was started and what it loads beside that, and sees when either changes. */
export class AroundHaproxy {
  /** As the last {@link look} saw it. */
  start: HaproxyStart;
  /** As the last {@link look} saw them; the same object for as long as nothing in it changes. */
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

  /** All that HAProxy loads, with another file in the place of its own. */
  filesWith(staged: string): readonly string[] {
    return this.#files.map(({ path }, index) => (index === this.#own ? staged : path));
  }

  async look(): Promise<void> {
    this.start = await this.#sought.find();
    const { files, own } = await filesOf(this.start, this.file);
    // If our file was removed, it keeps its place among the others.
    if (own >= 0 || this.#files.length === 0) {
      this.#own = Math.max(own, 0);
      const known = new Map(this.#files.map((one) => [one.path, one]));
      this.#files = files.map((path) => known.get(path) ?? new KnownText(path));
    }
    // HAProxy's own checker names a file that cannot be read.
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

  /** Another process answers than before: it may have been started in another way. */
  lookAnew(): void {
    this.#sought.seekAnew();
  }
}
