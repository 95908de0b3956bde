import type { Bytes, Millis } from "../base/units.js";
import type { ValueHint } from "../base/value-hint.js";
import type { Environment } from "../system/process-group.js";

/** What a flag takes. A switch takes its value only after `=`; all others in either way. */
export type OptionKind = "text" | "integer" | "duration" | "switch";

/** One flag of a command. Its `help` is what `-h` prints. */
export interface OptionSpec {
  /** Without dashes: `rpc-addr`. */
  readonly flag: string;
  readonly kind: OptionKind;
  /** What stands for the value in the help: `ADDR`. A switch has none. */
  readonly placeholder?: string;
  /** What a value is, for completion; free text if undefined. */
  readonly value?: ValueHint;
  /** May be given several times; the values are kept in order. Otherwise the last one counts. */
  readonly repeatable?: boolean;
  readonly help: string;
}

/** The help of a flag, with the values that a shell may offer for it. */
type FlagHelp = string | Pick<OptionSpec, "help" | "value">;

/** Placeholders that say what a flag takes. Any other stands for free text. */
const placeholders: Readonly<Record<string, Partial<OptionSpec>>> = {
  DURATION: { kind: "duration" },
  COUNT: { kind: "integer" },
  NUMBER: { kind: "integer" },
  FILE: { value: "path" },
  DIR: { value: "path" },
};

/**
 * Declares flags as a manual writes them: `-prune` is a switch, `-timeout DURATION` takes what its
 * placeholder says (see {@link placeholders}), and `-tag KEY=VALUE...` may be given several times.
 */
export function flags(table: Readonly<Record<`-${string}`, FlagHelp>>): readonly OptionSpec[] {
  return Object.entries(table).map(([synopsis, help]) => {
    const repeatable = synopsis.endsWith("...");
    const [flag = "", placeholder] = synopsis.slice(1).replace("...", "").split(" ");
    const option = { flag, repeatable, ...(typeof help === "string" ? { help } : help) };
    if (placeholder === undefined) return { kind: "switch", ...option };
    return { kind: "text", placeholder, ...placeholders[placeholder], ...option };
  });
}

/** A command line that has been read. The last value of a flag counts; undefined means it was not given. */
export interface Arguments {
  /** All flags as given, in order; `value` is `true` or `false` for a switch. */
  readonly given: readonly { readonly flag: string; readonly value: string }[];
  readonly positionals: readonly string[];
  text(flag: string): string | undefined;
  /** Every value of `flag`, in order. */
  texts(flag: string): readonly string[];
  integer(flag: string): number | undefined;
  duration(flag: string): Millis | undefined;
  switched(flag: string): boolean | undefined;
  /** For a switch that is off by default. */
  isOn(flag: string): boolean;
}

/** The process as a command sees it. */
export interface Terminal {
  /** The name under which the program was called, for texts: `gossipd` or `serf`. */
  readonly program: string;
  readonly env: Environment;
  /** Writes `text` to stdout as it is. */
  out(text: string | Bytes): void;
  /** Writes `text` to stderr as it is. */
  err(text: string): void;
  /**
   * What is written from now on is a record: the process goes on when its readers are gone, hang or have no
   * space left, and drops what they do not take.
   */
  outliveReaders(): void;
  /** How wide the terminal on stderr is; undefined if it is none, where nothing is drawn. */
  readonly errColumns: number | undefined;
  /** Whether stdout is a terminal that shows colours, and the user wants them. */
  readonly outColours: boolean;
  /** The terminal on stdin and stdout; undefined if there is none that can be drawn on. */
  screen(): Promise<Screen | undefined>;
  /** Calls `run` when the user interrupts (SIGINT); the process does not end by itself then. */
  onInterrupt(run: () => void): void;
  /** Calls `run` when the process is to end (SIGTERM), which it does not by itself then. */
  onTerminate(run: () => void): void;
}

/** A terminal that is drawn on as a whole. */
export interface Screen {
  readonly columns: number;
  readonly rows: number;
  /** Takes it over, until the function that comes back is called; also an end of the process gives it back. */
  open(user: ScreenUser): () => void;
}

export interface ScreenUser {
  /** A character, or a name such as `up`, `page down` or `ctrl-c`, which interrupts nothing then. */
  readonly onKey: (key: string) => void;
  /** The size is another one, or the screen has to be drawn anew. */
  readonly onResize: () => void;
}

/** One command of the program: `gossipd NAME [options] ...`. They live in `commands/`, by subject. */
export interface Command {
  readonly name: string;
  /** What follows the name in the usage line: `[options] ADDR...`. */
  readonly usage: string;
  /** What the command does, in full lines; the help wraps them. */
  readonly about: string;
  readonly options: readonly OptionSpec[];
  /** What the positional arguments are, for completion. */
  readonly positionals?: ValueHint;
  /**
   * Flags may stand anywhere, but for what is not ours: `payload`, the one argument after a name, and
   * `application`, all from the first name on.
   */
  readonly tail?: "payload" | "application";
  /**
   * Commands of which one is named by the first argument; its own flags follow. What stands there
   * otherwise is for `run`.
   */
  readonly subcommands?: readonly Subcommand[];
  /** Printed after the options, as it is. */
  readonly epilogue?: string;
  /**
   * Resolves with the exit code. A thrown OperatorError is printed to stdout, a UsageError
   * with the command's usage after it; the exit code is 1 then.
   */
  run(args: Arguments, terminal: Terminal): Promise<number>;
}

export interface Subcommand {
  readonly name: string;
  readonly summary: string;
  /** Its name is the whole one, with that of the command it belongs to. */
  readonly command: Command;
}

/** A command as the program's usage lists it. */
export interface CommandEntry {
  readonly name: string;
  readonly summary: string;
  /** Loads the file of the command, and no other. */
  readonly load: () => Promise<Command>;
}
