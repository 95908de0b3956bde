import { runIgnoringOperatorError } from "../base/errors.ts";
import { parseGoBoolean, parseGoInteger } from "../base/input/go-flag-values.ts";
import { parseDuration } from "../base/time/duration.ts";
import { type Millis, nanosPerMilli } from "../base/units.ts";
import type { CliCommand, FlagSpec, ParsedArgs } from "./command.ts";
import { AdvisedError } from "./error-advice.ts";

/** Go's maximum duration: 2^63 nanoseconds. */
const maxDuration: Millis = 2 ** 63 / nanosPerMilli;

/** An unknown flag or an invalid flag value. Messages match those of Go's flag package. */
export class FlagError extends Error {
  override readonly name = "FlagError";
  /** Name of the flag, if the command does not define it. */
  readonly unknownFlag: string | undefined;
  /** How to fix the error. It is printed on its own line, so that the message matches Serf's. */
  readonly remedy: string | undefined;

  constructor(message: string, details: { unknownFlag?: string; remedy?: string } = {}) {
    super(message);
    this.unknownFlag = details.unknownFlag;
    this.remedy = details.remedy;
  }
}

/** Thrown when `-h` or `-help` appears in a flag position. */
export class HelpRequestedError extends Error {
  override readonly name = "HelpWanted";
}

/**
 * Thrown when the command line is missing required arguments or is otherwise invalid for the
 * command.
 */
export class UsageError extends Error {
  override readonly name = "UsageError";
  /**
   * Text that selects the flags to document in the usage printed with the error: every flag that it
   * mentions is included. Defaults to the error message.
   */
  readonly flags: string;

  /** The message may be empty in cases where Serf prints only the usage. */
  constructor(message: string, flags = message) {
    super(message);
    this.flags = flags;
  }
}

/**
 * Number of positional arguments of `event` and `query`. The second is the payload, even if it
 * starts with a dash.
 */
const nameAndPayloadCount = 2;

/**
 * Parses a command's arguments with the syntax of Go's flag package: `-f v`, `-f=v`, `--f v` and
 * `--f=v` are equivalent, and a boolean flag takes a value only after `=`.
 *
 * Flags may be interspersed with positional arguments until `--`. As in Serf, an unknown flag after
 * a positional argument is treated as positional. A command's `tail` and the arguments after an
 * unknown subcommand are not parsed.
 *
 * Throws {@link FlagError} or {@link HelpRequestedError}.
 */
export function parseArguments(
  { options, subcommands, tail }: Pick<CliCommand, "options" | "subcommands" | "tail">,
  argv: readonly string[],
): ParsedArgs {
  if (tail === undefined && subcommands === undefined) return parseFlags(options, argv, true);
  const leading = parseFlags(options, argv, false);
  const { length, 1: payload = "" } = leading.positionals;
  // Never treat `-rpc-addr=` or `-rpc-auth=` as the payload. Otherwise the RPC token could be
  // broadcast to the cluster.
  const hasTrailingFlags = length > nameAndPayloadCount || /^--?rpc-(addr|auth)=/.test(payload);
  return tail === "payload" && hasTrailingFlags ? parseFlags(options, argv, true) : leading;
}

/**
 * Splits the arguments into flags and positional arguments. Flag parsing stops at `--` and, unless
 * `interspersed` is set, at the first positional argument.
 */
function parseFlags(
  options: readonly FlagSpec[],
  argv: readonly string[],
  interspersed: boolean,
): ParsedArgs {
  const flags: { flag: string; value: string }[] = [];
  const positionals: string[] = [];
  const rest = [...argv];
  for (let argument = rest.shift(); argument !== undefined; argument = rest.shift()) {
    if (argument === "--") break;
    if (!argument.startsWith("-") || argument === "-") {
      positionals.push(argument);
      if (interspersed) continue;
      break;
    }
    const [, flag, value] = /^--?([^-=][^=]*)(?:=(.*))?$/s.exec(argument) ?? [];
    if (flag === undefined) throw new FlagError(`bad flag syntax: ${argument}`);
    const option = options.find((candidate) => candidate.flag === flag);
    if (option !== undefined) flags.push({ flag, value: takeValue(option, value, rest) });
    else if (flag === "h" || flag === "help") throw new HelpRequestedError();
    else if (positionals.length > 0) positionals.push(argument);
    else throw new FlagError(`flag provided but not defined: -${flag}`, { unknownFlag: flag });
  }
  return createArguments(flags, [...positionals, ...rest]);
}

/**
 * Returns the validated value of a flag. It is `attached` if the flag was written as `-flag=value`.
 * Otherwise a flag that needs a value consumes the next argument from `rest`.
 */
function takeValue({ flag, kind }: FlagSpec, attached: string | undefined, rest: string[]) {
  if (kind === "switch") return String(parseBooleanFlag(flag, attached ?? "true"));
  const text = attached ?? rest.shift();
  if (text === undefined) throw new FlagError(`flag needs an argument: -${flag}`);
  if (kind === "integer") parseIntegerFlag(flag, text);
  if (kind === "duration") parseDurationFlag(flag, text);
  return text;
}

/**
 * Whether a help flag appears anywhere before `--`. As in Serf, it counts even where it would
 * otherwise be the value of another flag.
 */
export function hasHelpFlag(argv: readonly string[]): boolean {
  const end = argv.indexOf("--");
  const searched = end < 0 ? argv : argv.slice(0, end);
  return searched.some((argument) => ["-h", "-help", "--help"].includes(argument));
}

/**
 * Parses `key=value` strings. The value may contain further `=` signs. Throws `OperatorError` if a
 * key is missing.
 */
export function parseTagPairs(values: readonly string[]): Map<string, string> {
  const pairs = new Map<string, string>();
  for (const text of values) {
    const equals = text.indexOf("=");
    if (equals < 1)
      throw new AdvisedError(`Error: Invalid tag: '${text}'`, {
        kind: "remedy",
        text: "Write the tag as KEY=VALUE, such as role=web.",
      });
    pairs.set(text.slice(0, equals), text.slice(equals + 1));
  }
  return pairs;
}

function createArguments(flags: ParsedArgs["flags"], positionals: readonly string[]): ParsedArgs {
  const strings = (flag: string) =>
    flags.filter((entry) => entry.flag === flag).map((entry) => entry.value);
  const last = <Value>(flag: string, read: (flag: string, text: string) => Value) => {
    const text = strings(flag).at(-1);
    return text === undefined ? undefined : read(flag, text);
  };
  return {
    flags,
    positionals,
    strings,
    string: (flag) => strings(flag).at(-1),
    integer: (flag) => last(flag, parseIntegerFlag),
    duration: (flag) => last(flag, parseDurationFlag),
    boolean: (flag) => last(flag, parseBooleanFlag),
    isEnabled: (flag) => last(flag, parseBooleanFlag) ?? false,
  };
}

function parseBooleanFlag(flag: string, text: string): boolean {
  const value = parseGoBoolean(text);
  if (value !== undefined) return value;
  throw new FlagError(`invalid boolean value ${JSON.stringify(text)} for -${flag}: parse error`);
}

function parseIntegerFlag(flag: string, text: string): number {
  const value = parseGoInteger(text);
  if (typeof value === "number") return value;
  throw new FlagError(`invalid value ${JSON.stringify(text)} for flag -${flag}: ${value}`);
}

function parseDurationFlag(flag: string, text: string): Millis {
  const duration = runIgnoringOperatorError(() => parseDuration(text));
  if (duration !== undefined && Math.abs(duration) < maxDuration) return duration;
  const remedy =
    duration === undefined ? explainDurationSyntax(flag, text) : "The duration is too long.";
  throw new FlagError(`invalid value ${JSON.stringify(text)} for flag -${flag}: parse error`, {
    remedy,
  });
}

function explainDurationSyntax(flag: string, text: string): string {
  return /^\d+(\.\d+)?$/.test(text)
    ? `A duration needs a unit (ms, s, m or h), for example -${flag}=${text}s.`
    : `A duration is a number with a unit (ms, s, m or h), for example -${flag}=1m30s.`;
}

/** Creates the error for an unknown subcommand, with a suggestion if there is a close match. */
export async function createUnknownSubcommandError(
  command: CliCommand,
  name: string,
): Promise<UsageError> {
  // The suggestion code is imported lazily, because it is needed only for mistyped commands.
  const { suggestCommand } = await import("./suggestions.ts");
  const input = `${command.name} ${name}`;
  const siblings = (command.subcommands ?? []).map((subcommand) => subcommand.name);
  const suggestion = suggestCommand(input, siblings);
  const hint = suggestion === undefined ? "" : ` Did you mean "${suggestion}"?`;
  return new UsageError(`Unknown command "${input}".${hint}`);
}

/**
 * Returns the known name closest to `input`, or undefined if none is close. The matcher is imported
 * lazily, because it is needed only for mistyped names.
 */
export async function suggestClosestName(
  input: string,
  known: readonly { readonly name: string }[],
) {
  const { findClosestMatch } = await import("../base/input/suggest.ts");
  const names = known.map(({ name }) => name);
  return findClosestMatch(input, names);
}
