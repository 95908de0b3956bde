import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, isAbsolute, join, relative, resolve } from "node:path";
import { shellQuoted } from "../../base/shell-words.js";
import type { Bytes, Millis } from "../../base/units.js";
import {
  handlerEnvironment,
  handlerInput,
  inheritedEnvironment,
  type StateNews,
} from "../../handler/handler-input.js";
import type { Member, SerfEvent } from "../../serf/events.js";
import { isExecutable, placesOf } from "../../system/paths.js";
import type { Environment } from "../../system/process-group.js";
import { type ChangedFile, changesBetween, folderState } from "./folder-state.js";
import { made } from "./members-file.js";
import { type PutBack, putBack } from "./put-back.js";
import { type Trial, tryOut } from "./trial.js";

/** What a script is tried out with. */
export interface BenchTask {
  readonly script: string;
  readonly told: SerfEvent | StateNews;
  readonly self: Member;
  /** What it inherits. */
  readonly environment: Environment;
  readonly rpcAddress: string;
  /** Absolute. */
  readonly folders: readonly string[];
  readonly timeout: Millis;
  /** Also with members whose tags are hostile. */
  readonly hostile: boolean;
}

/** What a script is given. */
export interface ScriptInput {
  readonly environment: Environment;
  readonly stdin: Bytes;
}

export interface BenchReport {
  readonly trial: Trial;
  readonly files: readonly ChangedFile[];
  /** Paths that it wrote to and that are in none of the folders. */
  readonly outside: readonly string[];
  /** Undefined if that was not tried. */
  readonly hostile:
    | { readonly trial: Trial; readonly mishandling: Mishandling; readonly putBack: PutBack }
    | undefined;
}

/** Larger scripts are not searched for commands and paths. */
const maxScriptBytes = 262_144;

/** Commands of one script that are recorded. */
const maxCommands = 64;

/** How much of the record is read. */
const maxRecordBytes = 4 * 1_048_576;

/** Words that no script has of its own. */
const [first, second] = ["x7a", "x7b"];

/** The file that a glob of the hostile value meets. */
const globbedName = "x7globbed";

/** The file that a hostile value makes if a shell runs it. */
const executedName = "x7executed";

/** Exactly what the agent would give to the script. */
export function givenTo({ environment, rpcAddress, self, told }: BenchTask): ScriptInput {
  return {
    environment: handlerEnvironment(told, self, inheritedEnvironment(environment, rpcAddress)),
    stdin: handlerInput(told),
  };
}

/** What a script is given beside what the agent itself has, which may be nobody's business. */
export function ownVariables(task: BenchTask): Environment {
  const { SERF_RPC_ADDR } = givenTo(task).environment;
  return { ...handlerEnvironment(task.told, task.self, {}), SERF_RPC_ADDR };
}

/** Runs the script for real: once as the agent would, and once more with hostile members; see {@link putBack}. */
export async function runBench(task: BenchTask): Promise<BenchReport> {
  const { folders, script, timeout } = task;
  const before = folderState(folders);
  const begunAt = Date.now();
  const trial = await tryOut({ script, timeout, ...givenTo(task) });
  const files = changesBetween(before, folderState(folders));
  const texts = scriptTexts(task);
  const hostile = task.hostile ? await runHostile(task, texts) : undefined;
  const words = [...texts, ...(hostile?.commands ?? []).flat()];
  return { trial, files, outside: writtenOutside(words, folders, begunAt), hostile };
}

async function runHostile(
  task: BenchTask,
  texts: readonly string[],
): Promise<
  (NonNullable<BenchReport["hostile"]> & { commands: readonly (readonly string[])[] }) | undefined
> {
  const { folders, script, timeout, told } = task;
  if (!("members" in told)) return undefined;
  const root = mkdtempSync(join(tmpdir(), "gossipd-handlers-test-"));
  try {
    const bait = join(root, "bait");
    mkdirSync(bait);
    writeFileSync(join(bait, globbedName), "");
    const value = hostileValue(bait);
    const { environment, stdin } = givenTo({
      ...task,
      told: { ...told, members: withHostileMembers(told.members, value) },
    });
    const path = environment.PATH ?? "/usr/local/bin:/usr/bin:/bin";
    const record = new CommandRecord(join(root, "commands"), texts, path);
    const recorded = { ...environment, PATH: `${record.folder}${delimiter}${path}` };
    const before = folderState(folders);
    const trial = await tryOut({ script, timeout, stdin, environment: recorded });
    // A file's time has fractions of a millisecond.
    const endedAt = Date.now() + 1;
    const after = folderState(folders);
    const back = putBack({ before, after, endedAt, isOwn: bearsTraces });
    const changes = changesBetween(before, after);
    const written = changes.flatMap(({ after: text = "", path: file }) => [file, text]);
    const commands = record.calls();
    const mishandling = findMishandling(
      value,
      [trial.output, ...written],
      commands,
      readdirSync(bait),
    );
    return { trial, mishandling, putBack: back, commands };
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

/** The command line, and the files that it names. */
function scriptTexts({ script }: BenchTask): readonly string[] {
  const files = script.split(/[\s;|&()<>"'`]+/).flatMap((word) => {
    if (!word.includes("/")) return [];
    try {
      const path = resolve(word);
      const { size } = statSync(path);
      return size <= maxScriptBytes ? [readFileSync(path, "utf8")] : [];
    } catch {
      return [];
    }
  });
  return [script, ...files];
}

/** Absolute paths that a script or its commands name, that are in none of `folders` and changed since `at`. */
function writtenOutside(
  words: readonly string[],
  folders: readonly string[],
  at: number,
): readonly string[] {
  const paths = new Set(words.flatMap((word) => word.match(/(?<![\w.$}/])\/[\w.+@/-]+/g) ?? []));
  return [...paths].filter((path) => {
    if (/^\/(proc|dev|sys)(\/|$)/.test(path) || path.includes("gossipd-handlers-test-"))
      return false;
    if (folders.some((folder) => isIn(folder, path))) return false;
    const stats = statSync(path, { throwIfNoEntry: false });
    // Others write into shared folders all the time.
    return stats?.isFile() === true && stats.mtimeMs >= at;
  });
}

function isIn(folder: string, path: string): boolean {
  const way = relative(folder, path);
  return way === "" || (!way.startsWith("..") && !isAbsolute(way));
}

/**
 * Records which commands a script calls with which arguments: a folder to be put in front of PATH, with a
 * command for each word of the script that is one on PATH. Each notes its arguments and gives its place to the real
 * one. What a script calls by its full path is not seen.
 */
class CommandRecord {
  /** For PATH. */
  readonly folder: string;
  readonly #record: string;

  /** `folder` is made. `texts`: the command line and, if that is known, what the script's file holds. */
  constructor(folder: string, texts: readonly string[], path: string) {
    this.folder = folder;
    this.#record = `${folder}.record`;
    mkdirSync(folder);
    const words = new Set(texts.flatMap((text) => text.match(/[A-Za-z][\w.+-]*/g) ?? []));
    const found = [...words].flatMap((word) => {
      const real = programOn(path, word);
      return real === undefined ? [] : [{ word, real }];
    });
    for (const { real, word } of found.slice(0, maxCommands)) {
      const file = join(folder, word);
      const note = `printf '%s\\0' ${shellQuoted(word)} "$@" '' >>${shellQuoted(this.#record)}`;
      writeFileSync(file, `#!/bin/sh\n${note}\nexec ${shellQuoted(real)} "$@"\n`);
      chmodSync(file, 0o755);
    }
  }

  /** The commands so far, each with its arguments. */
  calls(): readonly (readonly string[])[] {
    if (!existsSync(this.#record)) return [];
    const text = readFileSync(this.#record).subarray(0, maxRecordBytes).toString("utf8");
    const calls: string[][] = [[]];
    for (const word of text.split("\0")) {
      if (word === "") calls.push([]);
      else calls.at(-1)?.push(word);
    }
    return calls.filter((call) => call.length > 0);
  }
}

function programOn(path: string, name: string): string | undefined {
  return placesOf(name, path).find((file) => file.startsWith("/") && isExecutable(file));
}

/**
 * A tag's value as a hostile member could set it: blanks that a shell takes for the end of a word, a pattern
 * that it replaces by file names of `bait`, and commands that it runs if the value is evaluated.
 */
function hostileValue(bait: string): string {
  const touch = `touch ${bait}/${executedName}`;
  return `${first}  ${second} ${bait}/* ;${touch}; $(${touch}) \`${touch}\``;
}

/** `members`, and beside them for each tag that they have one with a hostile value in it, and one more. */
function withHostileMembers(members: readonly Member[], value: string): readonly Member[] {
  const [model = made("x7", [192, 0, 2, 7], {})] = members;
  const keys = new Set(members.flatMap(({ tags }) => [...tags.keys()]));
  const hostile = [...keys, "x7tag"].map((key, index) => ({
    ...model,
    name: `x7member${index}`,
    tags: new Map([...model.tags, [key, value]]),
  }));
  return [...members, ...hostile];
}

/** True if all that is new in a file tells that it was made of hostile members. */
function bearsTraces({ after = "", before = "" }: ChangedFile): boolean {
  const old = new Set(before.split("\n"));
  const added = after.split("\n").filter((line) => line !== "" && !old.has(line));
  const traces = [first, second, "x7member"];
  return added.length > 0 && added.every((line) => traces.some((trace) => line.includes(trace)));
}

/** What a script did to a hostile value that none should. */
interface Mishandling {
  readonly executed: boolean;
  readonly globbed: boolean;
  readonly split: boolean;
}

/** Looks for traces in all that a script wrote, and in the arguments of the commands that it called. */
function findMishandling(
  value: string,
  texts: readonly string[],
  commands: readonly (readonly string[])[],
  baitFiles: readonly string[],
): Mishandling {
  const everything = [...texts, ...commands.flat()].map((text) => text.replaceAll(value, ""));
  // A script that takes blanks out or encodes them leaves something else behind the first word.
  const broken = new RegExp(`${first}(?=[\\s"',]|$)`, "m");
  return {
    executed: baitFiles.includes(executedName),
    globbed: everything.some((text) => text.includes(globbedName)),
    split: everything.some((text) => broken.test(text)),
  };
}
