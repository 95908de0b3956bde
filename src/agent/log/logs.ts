import { localTime } from "../../system/timers.js";

// The build for browsers hands records over as they are. The one for Node.js makes JSON of them, and
// loads worker threads to do so: a tenth of the start-up time and 2 MB that nothing here needs.

import { pino } from "pino/browser.js";
import { OperatorError } from "../../base/errors.js";
import type { Fields, Log } from "../../base/log.js";
import { findLevel, type Level, levelName, levels, parseLevel, severityOf } from "./log-levels.js";

/** How many records of any level are kept for `monitor`. */
const keptRecords = 512;

/** How many lines wait at most until the start-up is complete; the oldest go first. */
const maxGated = 4_096;

/** Takes one line, without a newline. */
type LineSink = (line: string) => void;

/** Takes what stdout gets as well, without time, level and newline. */
type TextSink = (level: Level, text: string) => void;

/** One log record before it is text. */
interface LogRecord {
  /** Milliseconds since 1970. */
  readonly time: number;
  readonly level: Level;
  /** The part that speaks: `agent`, `agent.ipc`, `serf`, `memberlist`. */
  readonly component: string;
  readonly fields: Fields;
  readonly message: string;
}

/**
 * The agent's log: to stdout from the configured level on, to each client of `monitor` from its own level on.
 *
 * Lines for stdout wait until {@link open} is called, so that the start-up banner stands alone.
 */
export class Logs {
  readonly #write: (text: string) => void;
  #severity: number;
  /** At most {@link maxGated}; undefined once the gate is open. */
  #gated: string[] | undefined = [];
  /** The last {@link keptRecords}, the oldest first. */
  readonly #kept: LogRecord[] = [];
  readonly #followers = new Set<{ readonly severity: number; readonly sink: LineSink }>();
  #copy: TextSink | undefined;

  /** `write` takes text for stdout, newlines included. Throws OperatorError on an unknown level. */
  constructor(level: string, write: (text: string) => void) {
    this.#write = write;
    this.#severity = severityOf(parseLevel(level));
  }

  /** The log of one part of the program. */
  of(component: string): Log {
    const at = (level: Level) => (given: object) => {
      const { msg: message = "", ...fields } = given as { msg?: string };
      this.#take({ time: Date.now(), level, component, fields, message });
    };
    const write = Object.fromEntries(levels.map((level) => [level, at(level)]));
    // All levels pass: which of them are shown is decided here, and can differ for each monitor.
    const formatters = { level: () => ({}) };
    return pino({ level: "trace", timestamp: false, browser: { write, formatters } });
  }

  /** Throws OperatorError on an unknown level, and keeps the old one. */
  setLevel(level: string): void {
    this.#severity = severityOf(parseLevel(level));
  }

  /** Shows the lines that waited, and all others from now on. */
  open(): void {
    const waiting = this.#gated ?? [];
    this.#gated = undefined;
    for (const line of waiting) this.#show(line);
  }

  /** Gives `sink` all that is meant for stdout from now on, without waiting for {@link open}. */
  copyTo(sink: TextSink): void {
    this.#copy = sink;
  }

  /** Hands the kept lines of at least `level` to `sink`, then all that follow. */
  monitor(level: string, sink: LineSink): () => void {
    const least = findLevel(level);
    if (least === undefined) throw new OperatorError(`Unknown log level: ${level.toUpperCase()}`);
    const follower = { severity: severityOf(least), sink };
    // A copy: the sink may write to the log.
    for (const record of [...this.#kept]) {
      if (severityOf(record.level) >= follower.severity) sink(formatLine(record));
    }
    this.#followers.add(follower);
    return () => this.#followers.delete(follower);
  }

  #take(record: LogRecord): void {
    if (this.#kept.push(record) > keptRecords) this.#kept.shift();
    const severity = severityOf(record.level);
    let line: string | undefined;
    if (severity >= this.#severity) {
      this.#copy?.(record.level, formatText(record));
      line = formatLine(record);
      if (this.#gated === undefined) this.#show(line);
      else if (this.#gated.push(line) > maxGated) this.#gated.shift();
    }
    for (const follower of this.#followers) {
      if (severity < follower.severity) continue;
      line ??= formatLine(record);
      follower.sink(line);
    }
  }

  #show(line: string): void {
    this.#write(`    ${line}\n`);
  }
}

/**
 * The line that Serf's users know, without indentation and newline:
 * `YYYY/MM/DD HH:MM:SS [LEVEL] component: text`, local time, then the fields as ` key=value`.
 *
 * A record is one line whatever a peer put into a name: control characters are escaped.
 */
export function formatLine(record: LogRecord): string {
  return `${formatTime(record.time)} [${levelName(record.level)}] ${formatText(record)}`;
}

/** The line without time and level, for syslog, which has its own. */
function formatText({ component, fields, message }: LogRecord): string {
  let line = `${component}: ${escapeForLog(message)}`;
  for (const [key, value] of Object.entries(fields)) {
    if (value !== undefined) line += ` ${key}=${formatValue(value)}`;
  }
  return line;
}

let lastSecond = -1;
let lastText = "";

/** Lines come in bursts, and a second has one text. */
function formatTime(time: number): string {
  const second = Math.floor(time / 1_000);
  if (second !== lastSecond) {
    lastText = localTime(new Date(time), "/");
    lastSecond = second;
  }
  return lastText;
}

function formatValue(value: unknown): string {
  if (value instanceof Error) return quoteIfNeeded(value.message);
  if (typeof value === "string") return quoteIfNeeded(value);
  if (typeof value === "object") return escapeForLog(JSON.stringify(value));
  return String(value);
}

function quoteIfNeeded(text: string): string {
  return /^[\w./:@+-]+$/.test(text) ? text : escapeForLog(JSON.stringify(text));
}

/** Also those that have the rest of a line shown backwards. */
const controls = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

function escapeForLog(text: string): string {
  return text.replace(controls, (character) => {
    if (character === "\n") return "\\n";
    if (character === "\t") return "\\t";
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
