import type { CompletionHint } from "../base/input/completion-hint.ts";
import type { Bytes, Millis } from "../base/units.ts";
import type { LostLinesFormatter } from "../system/output/log-file.ts";
import type { Environment } from "../system/processes/process-group.ts";

/**
 * The value type of a flag. A `switch` takes a value only as `-flag=value`; other kinds also accept
 * `-flag value`.
 */
export type FlagKind = "text" | "integer" | "duration" | "switch";

/** Declaration of a command-line flag. */
export interface FlagSpec {
  /** Flag name without leading dashes, such as `rpc-addr`. */
  readonly flag: string;
  readonly kind: FlagKind;
  /** Placeholder for the value in help output, such as `ADDR`. Switches have none. */
  readonly placeholder?: string;
  /** Shell completion hint for the value. Undefined means free text. */
  readonly value?: CompletionHint;
  /**
   * Whether the flag can be repeated, with its values kept in order. Otherwise the last value wins.
   */
  readonly repeatable?: boolean;
  /**
   * Whether the flag is borrowed from another command, whose help documents it. It is parsed and
   * completed as usual, but omitted from this command's help.
   */
  readonly inherited?: boolean;
  readonly help: string;
}

/** A flag's help text, optionally with a completion hint. */
type FlagHelp = string | Pick<FlagSpec, "help" | "value">;

/**
 * Placeholders that imply a value type or completion hint. Any other placeholder means free text.
 */
const placeholders: Readonly<Record<string, Partial<FlagSpec>>> = {
  DURATION: { kind: "duration" },
  COUNT: { kind: "integer" },
  NUMBER: { kind: "integer" },
  FILE: { value: "path" },
  DIR: { value: "path" },
};

/**
 * Declares flags in man page notation: `-prune` is a switch, `-timeout DURATION` takes a value
 * whose type follows from its placeholder (see {@link placeholders}), and `-tag KEY=VALUE...` is
 * repeatable.
 */
export function defineFlags(table: Readonly<Record<`-${string}`, FlagHelp>>): readonly FlagSpec[] {
  return Object.entries(table).map(([synopsis, help]) => {
    const repeatable = synopsis.endsWith("...");
    const [flag = "", placeholder] = synopsis.slice(1).replace("...", "").split(" ");
    const option = { flag, repeatable, ...(typeof help === "string" ? { help } : help) };
    if (placeholder === undefined) return { kind: "switch", ...option };
    return { kind: "text", placeholder, ...placeholders[placeholder], ...option };
  });
}

/** Marks flags as {@link FlagSpec.inherited}, which omits them from the command's help. */
export function markFlagsInherited(options: readonly FlagSpec[]): readonly FlagSpec[] {
  return options.map((option) => ({ ...option, inherited: true }));
}

/** Returns the flags that a command's help and man page section list. */
export function getNonInheritedFlags({ options }: CliCommand): readonly FlagSpec[] {
  return options.filter(({ inherited }) => inherited !== true);
}

/**
 * A parsed command line. Getters return the last value of a flag, or undefined if it was not set.
 */
export interface ParsedArgs {
  /** All flags in command-line order. The `value` of a switch is `"true"` or `"false"`. */
  readonly flags: readonly { readonly flag: string; readonly value: string }[];
  readonly positionals: readonly string[];
  string(flag: string): string | undefined;
  /** Returns every value of a repeatable flag, in order. */
  strings(flag: string): readonly string[];
  integer(flag: string): number | undefined;
  duration(flag: string): Millis | undefined;
  boolean(flag: string): boolean | undefined;
  /** Returns the value of a switch that defaults to false. */
  isEnabled(flag: string): boolean;
}

/**
 * The process's I/O, environment and signals, abstracted so that commands can be tested in-process.
 */
export interface Terminal {
  /** The name that the program was invoked as, for use in messages: `gossipd` or `serf`. */
  readonly program: string;
  readonly env: Environment;
  /** Writes `text` to stdout verbatim. */
  out(text: string | Bytes): void;
  /** Writes `text` to stderr verbatim. */
  err(text: string): void;
  /**
   * Switches stdout and stderr to non-blocking log mode. The process then keeps running if a reader
   * exits or hangs or the disk stalls or fills up, and output that cannot be written is dropped.
   * `formatDropNotice` replaces the default notice about dropped lines.
   */
  enableLogMode(formatDropNotice?: LostLinesFormatter): void;
  /** Width of the terminal on stderr, or undefined if stderr is not a TTY. */
  readonly stderrColumns: number | undefined;
  /** Whether stdout is a colour-capable TTY and the user has not disabled colours. */
  readonly useColours: boolean;
  /** Returns the full-screen terminal on stdin and stdout, or undefined if there is none. */
  screen(): Promise<TerminalScreen | undefined>;
  /** Registers a SIGINT handler, which replaces the default action of exiting. */
  onInterrupt(handler: () => void): void;
  /** Registers a SIGTERM handler, which replaces the default action of exiting. */
  onTerminate(handler: () => void): void;
}

/** A terminal that can be switched to full-screen mode, as `top` and `members -watch` do. */
export interface TerminalScreen {
  readonly columns: number;
  readonly rows: number;
  /**
   * Enters full-screen mode. Returns a function that restores the terminal, which also happens on
   * process exit.
   */
  open(listener: TerminalScreenListener): () => void;
}

export interface TerminalScreenListener {
  /**
   * Called with a character or a key name such as `up`, `page down` or `ctrl-c`. Ctrl-C does not
   * raise SIGINT in this mode.
   */
  readonly onKey: (key: string) => void;
  /** Called when the terminal is resized or must be redrawn. */
  readonly onResize: () => void;
}

/**
 * A CLI command, invoked as `gossipd NAME [options] ...`. The implementations are in `commands/`.
 */
export interface CliCommand {
  readonly name: string;
  /** The part of the usage line after the name, such as `[options] ADDR...`. */
  readonly usage: string;
  /** The command's description, which is word-wrapped on the help page. */
  readonly description: string;
  /**
   * Sample invocations for the help and the man page. Each key is an imperative phrase, and its
   * value is the command line after the program name, in shell syntax.
   */
  readonly examples: Readonly<Record<string, string>>;
  readonly options: readonly FlagSpec[];
  /**
   * The flags that most users need, for a command that has many. Its help then starts with the
   * examples and these flags, and shows only the first sentence about each other flag.
   */
  readonly commonFlags?: readonly string[];
  /** Shell completion hint for the positional arguments. */
  readonly positionals?: CompletionHint;
  /**
   * Declares trailing arguments that are not parsed as flags. `payload` is the single argument
   * after the event or query name, and `application` is everything from the first positional
   * argument on.
   */
  readonly tail?: "payload" | "application";
  /**
   * Subcommands, selected by the first positional argument. If none matches, `run` receives the
   * arguments.
   */
  readonly subcommands?: readonly Subcommand[];
  /** Text printed verbatim after the options. */
  readonly epilogue?: string;
  /** Returns the hint for a positional argument, in a command that ignores them as Serf does. */
  readonly explainIgnoredArgument?: (argument: string) => string;
  /** Whether `run` prints the hints about its arguments, among the warnings about its configuration. */
  readonly printsArgumentHints?: boolean;
  /**
   * Runs the command and resolves with the exit code. If it throws an `OperatorError`, the message
   * is printed to stdout and the exit code is 1. A `UsageError` is also followed by the usage.
   */
  run(args: ParsedArgs, terminal: Terminal): Promise<number>;
}

export interface Subcommand {
  readonly name: string;
  readonly summary: string;
  /** The subcommand's definition. Its `name` includes the parent command, as in `config check`. */
  readonly command: CliCommand;
}

/** An entry in the top-level command list. */
export interface CommandRegistryEntry {
  readonly name: string;
  readonly summary: string;
  /** Lazily imports the command's module. */
  readonly load: () => Promise<CliCommand>;
}
