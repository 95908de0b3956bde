import { readFileSync } from "node:fs";
import { OperatorError } from "../base/errors.js";
import { errnoCode, formatSystemError } from "../base/system-texts.js";
import type { Millis } from "../base/units.js";
import {
  asksForHelp,
  FlagError,
  HelpWanted,
  nearestName,
  parseArguments,
  UsageError,
} from "./argv.js";
import type { Command, Terminal } from "./command.js";
import { escapeField } from "./output.js";
import { programUsage, registry } from "./registry.js";
import { adviceFor } from "./rpc-options.js";
import { hasColours, StandardOutput } from "./standard-output.js";

/** Serf's exit code for a missing or unknown command. */
const usageExitCode = 127;

/**
 * Maximum time that the process lingers after the agent stops, for example to flush logs to a
 * stalled reader.
 */
const exitLimit: Millis = 500;

/** Entry point of the CLI. */
export async function start(): Promise<void> {
  if (process.pid === 1) (await import("./pid-one.js")).leavePidOne();
  const err = new StandardOutput(process.stderr, () => {});
  const out = new StandardOutput(process.stdout, (error) => {
    // EPIPE is normal when the reader exits early, as in `members | head -1`, so do not report it.
    if (errnoCode(error) !== "EPIPE") {
      err.write(`gossipd: cannot write to standard output: ${formatSystemError(error)}\n`);
    }
    process.exit(1);
  });
  let outlivesReaders = false;
  const argv = await givenArguments(process.argv.slice(2), (line) => err.write(line));
  process.exitCode = await runCommandLine(argv, {
    program: process.argv[1]?.endsWith("/serf") === true ? "serf" : "gossipd",
    env: process.env,
    out: (text) => out.write(text),
    err: (text) => err.write(text),
    outliveReaders: () => {
      outlivesReaders = true;
      out.outlive();
      err.outlive();
    },
    errColumns: process.stderr.isTTY ? process.stderr.columns : undefined,
    outColours: hasColours(process.stdout.isTTY, process.env),
    screen: async () => (await import("./live/tty-screen.js")).ttyScreen(),
    onInterrupt: (run) => void process.on("SIGINT", run),
    onTerminate: (run) => void process.on("SIGTERM", run),
  });
  if (outlivesReaders) setTimeout(() => process.exit(), exitLimit).unref();
}

/**
 * Recovers arguments that are not valid UTF-8. Node.js replaces invalid bytes in `decoded` with
 * U+FFFD, but on Linux the original bytes are still in /proc and wire/text.ts can decode them
 * losslessly. Calls `warn` if they cannot be recovered.
 */
export async function givenArguments(
  known: readonly string[],
  warn: (line: string) => void,
  readCommandLine: () => Buffer = () => readFileSync("/proc/self/cmdline"),
): Promise<readonly string[]> {
  if (!known.some((text) => text.includes("\ufffd"))) return known;
  const given = lastArguments(known.length, readCommandLine);
  if (given !== undefined && known.every((text, index) => given[index]?.toString() === text)) {
    const { decodeText } = await import("../wire/text.js");
    return given.map(decodeText);
  }
  warn("Warning: an argument seems not to be UTF-8, and here its bytes are lost to Node.js.\n");
  return known;
}

/**
 * Returns the last `count` NUL-terminated arguments of the process, which skips those of Node.js
 * itself.
 */
function lastArguments(count: number, readCommandLine: () => Buffer): Buffer[] | undefined {
  try {
    const texts = readCommandLine().toString("latin1").split("\0").slice(0, -1);
    return texts.slice(-count).map((text) => Buffer.from(text, "latin1"));
  } catch {
    return undefined;
  }
}

/**
 * Runs the CLI and resolves with the exit code. `args` excludes the paths of node and the script.
 */
export async function runCommandLine(
  given: readonly string[],
  terminal: Terminal,
): Promise<number> {
  const argv = given[0] === "help" ? [...given.slice(1), "-h"] : given;
  const position = argv.findIndex((argument) => !argument.startsWith("-"));
  const leading = position < 0 ? argv : argv.slice(0, position);
  if (leading.some((flag) => flag === "-v" || flag === "--version")) {
    return await runCommandLine(["version"], terminal);
  }
  if (position < 0) {
    const isWanted = asksForHelp(leading);
    terminal[isWanted ? "out" : "err"](programUsage(terminal.program));
    return isWanted ? 0 : usageExitCode;
  }
  const called = await findCommand(argv);
  if (called !== undefined) return await runCommand(called.command, called.rest, terminal);
  const name = argv[position] as string;
  terminal.err(`There is no command ${escapeField(name)}.\n`);
  const near = await nearestName(name, registry);
  if (near !== undefined) terminal.err(`Did you mean ${near}?\n`);
  terminal.err(`All commands: ${terminal.program} -h\n`);
  return usageExitCode;
}

/** A command and its remaining arguments. */
interface CommandCall {
  readonly command: Command;
  readonly rest: readonly string[];
}

/**
 * Finds the command, which is the first argument that is neither a flag nor a flag's value. If the
 * leading flags are not valid for any candidate, returns the first candidate so that it can report
 * the error.
 */
async function findCommand(argv: readonly string[]): Promise<CommandCall | undefined> {
  const end = argv[0]?.startsWith("-") === true ? argv.length : 1;
  let first: CommandCall | undefined;
  for (const [index, name] of argv.slice(0, end).entries()) {
    const command = await registry.find((entry) => entry.name === name)?.load();
    if (command === undefined) continue;
    const all = argv.toSpliced(index, 1);
    const called = findSubcommand(command, all) ?? { command, rest: all };
    if (index === 0 || areFlags(called.command, argv.slice(0, index))) return called;
    first ??= called;
  }
  return first;
}

/**
 * Finds the subcommand, which is the first argument that is neither one of its flags nor a flag's
 * value.
 */
function findSubcommand(
  { subcommands = [] }: Command,
  argv: readonly string[],
): CommandCall | undefined {
  for (const [index, argument] of argv.entries()) {
    const command = subcommands.find(({ name }) => name === argument)?.command;
    if (command !== undefined && areFlags(command, argv.slice(0, index))) {
      return { command, rest: argv.toSpliced(index, 1) };
    }
  }
  return undefined;
}

function areFlags(command: Command, argv: readonly string[]): boolean {
  try {
    return parseArguments(command, argv).positionals.length === 0;
  } catch (thrown) {
    if (thrown instanceof FlagError || thrown instanceof HelpWanted) return false;
    throw thrown;
  }
}

async function runCommand(
  command: Command,
  argv: readonly string[],
  terminal: Terminal,
): Promise<number> {
  try {
    // A `-h` among the application's arguments belongs to the application.
    if (command.tail !== "application" && asksForHelp(argv)) throw new HelpWanted();
    return await command.run(parseArguments(command, argv), terminal);
  } catch (thrown) {
    if (!(thrown instanceof HelpWanted)) return await printMistake(thrown, command, terminal);
    const { commandHelp } = await import("./help.js");
    terminal.out(commandHelp(terminal.program, command));
    return 0;
  }
}

/**
 * Prints an error to the same stream as Serf, because scripts depend on it: flag errors go to
 * stderr and all others to stdout.
 */
async function printMistake(thrown: unknown, command: Command, terminal: Terminal): Promise<1> {
  if (thrown instanceof FlagError) {
    terminal.err(`${thrown.message}\n`);
    const flags = command.options.map(({ flag }) => ({ name: flag }));
    const near = thrown.unknown && (await nearestName(thrown.unknown, flags));
    const hint = near ? `Did you mean -${near}?\n` : "";
    terminal.err(hint);
    await showUsage(`${thrown.message} ${hint}`, command, terminal);
  } else if (thrown instanceof UsageError) {
    if (thrown.message !== "") terminal.out(`${thrown.message}\n\n`);
    await showUsage(thrown.flags, command, terminal);
  } else if (thrown instanceof OperatorError) {
    terminal.out(`${thrown.message}\n`);
    terminal.err(adviceFor(thrown));
  } else {
    throw thrown;
  }
  return 1;
}

async function showUsage(mistake: string, command: Command, terminal: Terminal): Promise<void> {
  const { shortHelp } = await import("./help.js");
  terminal.out(shortHelp(terminal.program, command, mistake));
}
