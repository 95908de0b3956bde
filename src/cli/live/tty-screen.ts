import { constants } from "node:os";
import type { Screen, ScreenUser } from "../command.js";

/** The alternate screen, without a cursor and without wrapping of long lines; and back. */
const enter = "\x1b[?1049h\x1b[?25l\x1b[?7l\x1b[H\x1b[2J";
const leave = "\x1b[?7h\x1b[?25h\x1b[?1049l";

/** Signals that end a process; without a handler of ours the terminal would stay as it is then. */
const endings = ["SIGTERM", "SIGHUP", "SIGQUIT"] as const;

/** What terminals send for keys that are no characters (ECMA-48, xterm's in both cursor modes). */
const sequencesOf = {
  up: ["\x1b[A", "\x1bOA"],
  down: ["\x1b[B", "\x1bOB"],
  right: ["\x1b[C", "\x1bOC"],
  left: ["\x1b[D", "\x1bOD"],
  "page up": ["\x1b[5~"],
  "page down": ["\x1b[6~"],
  home: ["\x1b[H", "\x1bOH", "\x1b[1~"],
  end: ["\x1b[F", "\x1bOF", "\x1b[4~"],
  escape: ["\x1b"],
  "ctrl-c": ["\x03"],
  "ctrl-d": ["\x04"],
  "ctrl-l": ["\x0c"],
  enter: ["\r", "\n"],
  backspace: ["\x7f", "\b"],
};

// biome-ignore lint/suspicious/noControlCharactersInRegex: that is what a terminal sends
const sequence = /\x1b\[[\x30-\x3f]*[\x20-\x2f]*[\x40-\x7e]|\x1bO[A-Z]|./gsu;

/** The terminal of this process, if it has one on stdin and stdout that can be drawn on. */
export function ttyScreen(): Screen | undefined {
  const { stdin, stdout } = process;
  if (!stdin.isTTY || !stdout.isTTY || process.env.TERM === "dumb") return undefined;
  return {
    get columns() {
      return stdout.columns || 80;
    },
    get rows() {
      return stdout.rows || 24;
    },
    open: takeOver,
  };
}

function takeOver({ onKey, onResize }: ScreenUser): () => void {
  const { stdin, stdout } = process;
  let isOpen = true;
  const close = (): void => {
    if (!isOpen) return;
    isOpen = false;
    stdin.off("data", takeKeys).pause();
    stdin.setRawMode(false);
    stdout.off("resize", onResize);
    process.off("exit", close).off("SIGCONT", resume);
    for (const signal of endings) process.off(signal, end);
    stdout.write(leave);
  };
  // The shell that stopped us has taken the terminal over in between.
  const resume = (): void => {
    stdin.setRawMode(true);
    stdout.write(enter);
    onResize();
  };
  const takeKeys = (text: string): void => {
    for (const key of pressedKeys(text)) onKey(key);
  };
  const end = (signal: NodeJS.Signals): void => {
    close();
    process.exit(128 + constants.signals[signal]);
  };
  for (const signal of endings) process.on(signal, end);
  process.on("exit", close).on("SIGCONT", resume);
  stdout.on("resize", onResize);
  stdin.setRawMode(true);
  stdin.setEncoding("utf8").on("data", takeKeys).resume();
  stdout.write(enter);
  return close;
}

/** The keys in what came from a terminal at once; sequences that we do not know are left out. */
export function pressedKeys(text: string): string[] {
  return (text.match(sequence) ?? []).flatMap((part) => {
    const [name] = Object.entries(sequencesOf).find(([, sent]) => sent.includes(part)) ?? [];
    if (name !== undefined) return [name];
    return /^\P{Cc}$/u.test(part) ? [part] : [];
  });
}
