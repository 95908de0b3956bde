import { formatLocalTime } from "../../system/timers.js";

// Use pino's browser build, which passes records through as objects. The Node.js build serializes
// them to JSON and loads worker threads, which costs a tenth of the startup time and 2 MB.

import { pino } from "pino/browser.js";
import { OperatorError } from "../../base/errors.js";
import type { Log, LogFields } from "../../base/log.js";
import { findLevel, type Level, levelName, levels, parseLevel, severityOf } from "./log-levels.js";

/** Number of recent records, of any level, that are replayed to a new `monitor` client. */
const keptRecords = 512;

/** Maximum number of lines buffered during startup. The oldest are dropped first. */
const maxGated = 4_096;

/** Receives one formatted line without a trailing newline. */
type LineSink = (line: string) => void;

/** Receives each record that goes to stdout, without the timestamp, level label and newline. */
type TextSink = (level: Level, text: string) => void;

/** A log record before formatting. */
interface LogRecord {
  /** Unix time in milliseconds. */
  readonly time: number;
  readonly level: Level;
  /** The logging component, such as `agent`, `agent.ipc`, `serf` or `memberlist`. */
  readonly component: string;
  readonly fields: LogFields;
  readonly message: string;
}

/**
 * Routes log records to stdout and to `monitor` clients, each filtered by its own level.
 *
 * Output to stdout is buffered until {@link open} is called, so that log lines do not interleave
 * with the startup banner.
 */
export class Logs {
  readonly #write: (text: string) => void;
  #severity: number;
  /**
   * Lines buffered during startup, at most {@link maxBufferedLines}. Undefined after {@link open}.
   */
  #gated: string[] | undefined = [];
  /** The last {@link historySize} records, oldest first. */
  readonly #kept: LogRecord[] = [];
  readonly #followers = new Set<{ readonly severity: number; readonly sink: LineSink }>();
  #copy: TextSink | undefined;

  /**
   * `write` receives the text for stdout, including newlines. Throws `OperatorError` if the level
   * is unknown.
   */
  constructor(level: string, write: (text: string) => void) {
    this.#write = write;
    this.#severity = severityOf(parseLevel(level));
  }

  /** Creates the logger for a component. */
  of(component: string): Log {
    const at = (level: Level) => (given: object) => {
      const { msg: message = "", ...fields } = given as { msg?: string };
      this.#take({ time: Date.now(), level, component, fields, message });
    };
    const write = Object.fromEntries(levels.map((level) => [level, at(level)]));
    // Let pino pass every level. Filtering happens in `#dispatch`, because each monitor has its own
    // level.
    const formatters = { level: () => ({}) };
    return pino({ level: "trace", timestamp: false, browser: { write, formatters } });
  }

  /**
   * Sets the level for stdout. Throws `OperatorError` and keeps the current level if `level` is
   * unknown.
   */
  setLevel(level: string): void {
    this.#severity = severityOf(parseLevel(level));
  }

  /** Flushes the buffered lines and stops buffering. */
  open(): void {
    const waiting = this.#gated ?? [];
    this.#gated = undefined;
    for (const line of waiting) this.#show(line);
  }

  /** Also sends all future stdout records to `sink`, without waiting for {@link open}. */
  copyTo(sink: TextSink): void {
    this.#copy = sink;
  }

  /**
   * Replays the recent lines at or above `level` to `sink` and then streams new ones. Returns an
   * unsubscribe function.
   */
  monitor(level: string, sink: LineSink): () => void {
    const least = findLevel(level);
    if (least === undefined) throw new OperatorError(`Unknown log level: ${level.toUpperCase()}`);
    const follower = { severity: severityOf(least), sink };
    // Iterate over a copy, because the sink may itself log.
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
 * Formats a record in Serf's log format, `YYYY/MM/DD HH:MM:SS [LEVEL] component: text` in local
 * time, followed by ` key=value` fields. The result has no indentation or newline.
 *
 * Control characters are escaped, so that a name chosen by a peer cannot inject log lines.
 */
export function formatLine(record: LogRecord): string {
  return `${formatTime(record.time)} [${levelName(record.level)}] ${formatText(record)}`;
}

/** Formats a record without the timestamp and level, which syslog adds itself. */
function formatText({ component, fields, message }: LogRecord): string {
  let line = `${component}: ${escapeForLog(message)}`;
  for (const [key, value] of Object.entries(fields)) {
    if (value !== undefined) line += ` ${key}=${formatValue(value)}`;
  }
  return line;
}

let lastSecond = -1;
let lastText = "";

/** Formats a timestamp. The result is cached per second, because log lines come in bursts. */
function formatTime(time: number): string {
  const second = Math.floor(time / 1_000);
  if (second !== lastSecond) {
    lastText = formatLocalTime(new Date(time), "/");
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

/**
 * Matches control characters and line separators, including bidirectional overrides that would
 * reverse the displayed text.
 */
const controls = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

function escapeForLog(text: string): string {
  return text.replace(controls, (character) => {
    if (character === "\n") return "\\n";
    if (character === "\t") return "\\t";
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
