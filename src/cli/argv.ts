import { parseDuration } from "../base/duration.js";
import { OperatorError, unlessFault } from "../base/errors.js";
import { parseBoolean, parseInteger } from "../base/go-values.js";
import { type Millis, nanosPerMilli } from "../base/units.js";
import type { Arguments, Command, OptionSpec } from "./command.js";

/** The longest time that Go can tell: 63 bits of nanoseconds. */
const longestDuration: Millis = 2 ** 63 / nanosPerMilli;

/** A flag that is not there, or a value that it cannot take; in the words of Go's flag package. */
export class FlagError extends Error {
  override readonly name = "FlagError";
  /** The name of the flag, if the command has no such flag. */
  readonly unknown: string | undefined;

  constructor(message: string, unknown?: string) {
    super(message);
    this.unknown = unknown;
  }
}

/** `-h` stands where a flag may stand. */
export class HelpWanted extends Error {
  override readonly name = "HelpWanted";
}

/** The command line does not say what the command needs. */
export class UsageError extends Error {
  override readonly name = "UsageError";
  /** A text with the flags that help. */
  readonly flags: string;

  /** The message may be empty, where Serf says nothing but the usage. */
  constructor(message: string, flags = message) {
    super(message);
    this.flags = flags;
  }
}

/** So many arguments after the flags are a name and a payload, whatever the payload begins with. */
const nameAndPayload = 2;

/**
 * Reads a command's arguments. Flags are written as Go's flag package has them: `-f v`, `-f=v`, `--f v`
 * and `--f=v` are the same, and a switch takes its value only after `=`. They may stand before, between and
 * after names, until `--`. Behind a name, what is no flag of the command is another name, as in Serf; a
 * command's `tail` is not ours, nor what follows a subcommand that does not exist.
 *
 * Throws {@link FlagError} and {@link HelpWanted}.
 */
export function parseArguments(
  { options, subcommands, tail }: Pick<Command, "options" | "subcommands" | "tail">,
  argv: readonly string[],
): Arguments {
  if (tail === undefined && subcommands === undefined) return parseFlags(options, argv, true);
  const leading = parseFlags(options, argv, false);
  const { length, 1: payload = "" } = leading.positionals;
  // How the agent is reached, and its token, are not for all members.
  const isOurs = length > nameAndPayload || /^--?rpc-(addr|auth)=/.test(payload);
  return tail === "payload" && isOurs ? parseFlags(options, argv, true) : leading;
}

/** Flags end at `--`; if they are not `mixed` with names, also at the first argument that is none. */
function parseFlags(
  options: readonly OptionSpec[],
  argv: readonly string[],
  mixed: boolean,
): Arguments {
  const given: { flag: string; value: string }[] = [];
  const positionals: string[] = [];
  const rest = [...argv];
  for (let argument = rest.shift(); argument !== undefined; argument = rest.shift()) {
    if (argument === "--") break;
    if (!argument.startsWith("-") || argument === "-") {
      positionals.push(argument);
      if (mixed) continue;
      break;
    }
    const [, flag, value] = /^--?([^-=][^=]*)(?:=(.*))?$/s.exec(argument) ?? [];
    if (flag === undefined) throw new FlagError(`bad flag syntax: ${argument}`);
    const option = options.find((candidate) => candidate.flag === flag);
    if (option !== undefined) given.push({ flag, value: takeValue(option, value, rest) });
    else if (flag === "h" || flag === "help") throw new HelpWanted();
    else if (positionals.length > 0) positionals.push(argument);
    else throw new FlagError(`flag provided but not defined: -${flag}`, flag);
  }
  return argumentsOf(given, [...positionals, ...rest]);
}

/** The checked value of a flag: what is `attached` by `=`, or else the first of `rest`. */
function takeValue({ flag, kind }: OptionSpec, attached: string | undefined, rest: string[]) {
  if (kind === "switch") return String(readSwitch(flag, attached ?? "true"));
  const text = attached ?? rest.shift();
  if (text === undefined) throw new FlagError(`flag needs an argument: -${flag}`);
  if (kind === "integer") readInteger(flag, text);
  if (kind === "duration") readDuration(flag, text);
  return text;
}

/** True if help is asked for anywhere before `--`, also as the value of a flag, as in Serf. */
export function asksForHelp(argv: readonly string[]): boolean {
  const end = argv.indexOf("--");
  const searched = end < 0 ? argv : argv.slice(0, end);
  return searched.some((argument) => ["-h", "-help", "--help"].includes(argument));
}

/** Reads `key=value` texts; the value may hold further `=`. Throws OperatorError. */
export function parseTagPairs(texts: readonly string[]): Map<string, string> {
  const pairs = new Map<string, string>();
  for (const text of texts) {
    const equals = text.indexOf("=");
    if (equals < 1) throw new OperatorError(`Error: Invalid tag: '${text}'`);
    pairs.set(text.slice(0, equals), text.slice(equals + 1));
  }
  return pairs;
}

function argumentsOf(given: Arguments["given"], positionals: readonly string[]): Arguments {
  const texts = (flag: string) => given.filter((one) => one.flag === flag).map((one) => one.value);
  const last = <Value>(flag: string, read: (flag: string, text: string) => Value) => {
    const text = texts(flag).at(-1);
    return text === undefined ? undefined : read(flag, text);
  };
  return {
    given,
    positionals,
    texts,
    text: (flag) => texts(flag).at(-1),
    integer: (flag) => last(flag, readInteger),
    duration: (flag) => last(flag, readDuration),
    switched: (flag) => last(flag, readSwitch),
    isOn: (flag) => last(flag, readSwitch) ?? false,
  };
}

function readSwitch(flag: string, text: string): boolean {
  const value = parseBoolean(text);
  if (value !== undefined) return value;
  throw new FlagError(`invalid boolean value ${JSON.stringify(text)} for -${flag}: parse error`);
}

function readInteger(flag: string, text: string): number {
  const value = parseInteger(text);
  if (typeof value === "number") return value;
  throw new FlagError(`invalid value ${JSON.stringify(text)} for flag -${flag}: ${value}`);
}

function readDuration(flag: string, text: string): Millis {
  const duration = unlessFault(() => parseDuration(text));
  if (duration !== undefined && Math.abs(duration) < longestDuration) return duration;
  throw new FlagError(`invalid value ${JSON.stringify(text)} for flag -${flag}: parse error`);
}

/** The error for a word behind `command` that names none of its subcommands. */
export async function unknownSubcommand(command: Command, given: string): Promise<UsageError> {
  const near = await nearestName(given, command.subcommands ?? []);
  const hint = near === undefined ? "" : `, did you mean ${near}?`;
  return new UsageError(`There is no ${command.name} ${given}${hint}`);
}

/** The name that the user may have meant. The search is loaded only after a typing mistake. */
export async function nearestName(given: string, known: readonly { readonly name: string }[]) {
  const { suggest } = await import("../base/suggest.js");
  const names = known.map(({ name }) => name);
  return suggest(given, names);
}
