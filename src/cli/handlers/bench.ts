import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, relative, resolve } from "node:path";
import type { Member } from "../../base/member.js";
import { shellQuoted } from "../../base/shell-words.js";
import type { Millis } from "../../base/units.js";
import {
  type HandlerNews,
  handlerEnvironment,
  handlerInput,
  inheritedEnvironment,
} from "../../handler/handler-input.js";
import { isExecutable, kindOfPath, placesOf } from "../../system/paths.js";
import type { Environment } from "../../system/process-group.js";
import { type ChangedFile, changesBetween, folderState } from "./folder-state.js";
import { sampleMember } from "./members-file.js";
import { type PutBack, putBack } from "./put-back.js";
import { type ScriptTrial, tryOut } from "./trial.js";

/** What a script is tried out with. */
export interface BenchTask {
  readonly script: string;
  readonly told: HandlerNews;
  readonly self: Member;
  /** What it inherits. */
  readonly environment: Environment;
  /** Absolute. */
  readonly folders: readonly string[];
  readonly timeout: Millis;
  /** Also with members whose tags are hostile. */
  readonly hostile: boolean;
}

export interface BenchReport {
  readonly trial: ScriptTrial;
  readonly files: readonly ChangedFile[];
  /** Paths that it wrote to and that are in none of the folders. */
  readonly outside: readonly string[];
  /** Undefined if that was not tried. */
  readonly hostile: HostileRun | undefined;
}

interface HostileRun {
  readonly trial: ScriptTrial;
  /** What the script did to a hostile value that no script should. */
  readonly mishandling: Readonly<Record<"executed" | "globbed" | "split", boolean>>;
  readonly putBack: PutBack;
  /** The commands that it called, each with its arguments. */
  readonly commands: readonly (readonly string[])[];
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
export function givenTo({ environment, self, told }: BenchTask) {
  const inherited = inheritedEnvironment(environment, "127.0.0.1:7373");
  return { environment: handlerEnvironment(told, self, inherited), stdin: handlerInput(told) };
}

/** The variables that the agent adds. Those that a script inherits are left out: they may be secret. */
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
  const texts = scriptTexts(script);
  const hostile = task.hostile ? await runHostile(task, texts) : undefined;
  const words = [...texts, ...(hostile?.commands ?? []).flat()];
  return { trial, files, outside: writtenOutside(words, folders, begunAt), hostile };
}

async function runHostile(task: BenchTask, texts: string[]): Promise<HostileRun | undefined> {
  const { folders, script, timeout, told } = task;
  if (!("members" in told)) return undefined;
  const root = mkdtempSync(join(tmpdir(), "gossipd-handlers-test-"));
  try {
    const bait = join(root, "bait");
    mkdirSync(bait);
    writeFileSync(join(bait, globbedName), "");
    const value = hostileValue(bait);
    const members = withHostileMembers(told.members, value);
    const { environment, stdin } = givenTo({ ...task, told: { ...told, members } });
    const path = environment.PATH ?? "/usr/local/bin:/usr/bin:/bin";
    const standIns = join(root, "commands");
    makeStandIns(standIns, texts, path);
    const recorded = { ...environment, PATH: `${standIns}${delimiter}${path}` };
    const before = folderState(folders);
    const trial = await tryOut({ script, timeout, stdin, environment: recorded });
    // A file's time has fractions of a millisecond.
    const endedAt = Date.now() + 1;
    const after = folderState(folders);
    const back = putBack({ before, after, endedAt, isOwn: bearsTraces });
    const changes = changesBetween(before, after);
    const written = changes.flatMap(({ after: text = "", path: file }) => [file, text]);
    const commands = recordedCalls(standIns);
    const traces = [trial.output, ...written, ...commands.flat()];
    const mishandling = findMishandling(value, bait, traces);
    return { trial, mishandling, putBack: back, commands };
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

/** The command line, and the files that it names. */
function scriptTexts(script: string): string[] {
  const files = script.split(/[\s;|&()<>"'`]+/).flatMap((word) => {
    if (!word.includes("/")) return [];
    try {
      const path = resolve(word);
      return statSync(path).size <= maxScriptBytes ? [readFileSync(path, "utf8")] : [];
    } catch {
      return [];
    }
  });
  return [script, ...files];
}

/** Absolute paths that a script or its commands name, that are in none of `folders` and changed since `at`. */
function writtenOutside(words: string[], folders: readonly string[], at: number): string[] {
  const paths = new Set(words.flatMap((word) => word.match(/(?<![\w.$}/])\/[\w.+@/-]+/g) ?? []));
  return [...paths].filter((path) => {
    if (/^\/(proc|dev|sys)(\/|$)/.test(path) || path.includes("gossipd-handlers-test-"))
      return false;
    if (folders.some((folder) => !relative(folder, path).startsWith(".."))) return false;
    // Others write into shared folders all the time.
    if (kindOfPath(path) !== "file") return false;
    return (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0) >= at;
  });
}

/**
 * Makes a `folder` for the front of PATH, with a stand-in for each word of `texts` that is a program on `path`.
 * A stand-in records its arguments and then becomes the real program. Calls by a full path are not seen.
 */
function makeStandIns(folder: string, texts: readonly string[], path: string): void {
  mkdirSync(folder);
  const words = new Set(texts.flatMap((text) => text.match(/[A-Za-z][\w.+-]*/g) ?? []));
  const found = [...words].flatMap((word) => {
    const real = placesOf(word, path).find((file) => file.startsWith("/") && isExecutable(file));
    return real === undefined ? [] : [{ word, real }];
  });
  for (const { real, word } of found.slice(0, maxCommands)) {
    const note = `printf '%s\\0' ${shellQuoted(word)} "$@" '' >>${shellQuoted(`${folder}.record`)}`;
    const script = `#!/bin/sh\n${note}\nexec ${shellQuoted(real)} "$@"\n`;
    writeFileSync(join(folder, word), script, { mode: 0o755 });
  }
}

/** What the stand-ins in `folder` have recorded. An empty word ends a call. */
function recordedCalls(folder: string): HostileRun["commands"] {
  if (kindOfPath(`${folder}.record`) === "missing") return [];
  const text = readFileSync(`${folder}.record`).toString("utf8", 0, maxRecordBytes);
  const calls = text.split("\0\0").map((call) => call.split("\0").filter((word) => word !== ""));
  return calls.filter((call) => call.length > 0);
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
  const [model = sampleMember("x7", [192, 0, 2, 7], {})] = members;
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

/** Looks for traces in all that a script wrote, and in the arguments of the commands that it called. */
function findMishandling(value: string, bait: string, texts: string[]): HostileRun["mishandling"] {
  const everything = texts.map((text) => text.replaceAll(value, ""));
  // A script that takes blanks out or encodes them leaves something else behind the first word.
  const broken = new RegExp(`${first}(?=[\\s"',]|$)`, "m");
  return {
    executed: kindOfPath(join(bait, executedName)) !== "missing",
    globbed: everything.some((text) => text.includes(globbedName)),
    split: everything.some((text) => broken.test(text)),
  };
}
