import { OperatorError } from "../../base/errors.ts";
import type { LogFields, StructuredLogger } from "../../base/log.ts";
import { controlCharacters } from "../../base/text/escape-controls.ts";
import { formatLocalTime } from "../../system/timers.ts";
import {
  findLogLevel,
  formatLogLevel,
  getLogSeverity,
  type LogLevel,
  parseLogLevel,
} from "./log-levels.ts";

/** Number of recent records, of any level, that are replayed to a new `monitor` client. */
const historySize = 512;

/** Maximum number of lines buffered during startup. The oldest are dropped first. */
const maxBufferedLines = 4_096;

/** Receives one formatted line without a trailing newline. */
type LineSink = (line: string) => void;

/** Receives each record that goes to stdout, without the timestamp, level label and newline. */
type TextSink = (level: LogLevel, text: string) => void;

/** Formats a record for stdout, including the trailing newline. */
export type LogRecordFormatter = (record: LogRecord) => string;

/** The keys that a JSON log line has in addition to the record's fields. */
const reservedKeys: ReadonlySet<string> = new Set(["level", "time", "component", "msg"]);

/** A log record before formatting. */
interface LogRecord {
  /** Unix time in milliseconds. */
  readonly time: number;
  readonly level: LogLevel;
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
export class LogRouter {
  readonly #write: (text: string) => void;
  readonly #format: LogRecordFormatter;
  #severity: number;
  /**
   * Lines buffered during startup, at most {@link maxBufferedLines}. Undefined after {@link open}.
   */
  #buffered: string[] | undefined = [];
  /** The last {@link historySize} records, oldest first. */
  readonly #history: LogRecord[] = [];
  readonly #monitors = new Set<{ readonly severity: number; readonly sink: LineSink }>();
  #copySink: TextSink | undefined;
  #logger: StructuredLogger | undefined;

  /**
   * Creates a router. `write` receives the text for stdout, including newlines. Throws
   * `OperatorError` if `level` is unknown.
   */
  constructor(
    level: string,
    write: (text: string) => void,
    format: LogRecordFormatter = formatIndentedLine,
  ) {
    this.#write = write;
    this.#format = format;
    this.#severity = getLogSeverity(parseLogLevel(level));
  }

  /** Creates the logger for a component. */
  forComponent(component: string): StructuredLogger {
    const createWriter = (level: LogLevel) => (fields: LogFields, message: string) =>
      this.#dispatch({ time: Date.now(), level, component, fields: { ...fields }, message });
    return {
      trace: createWriter("trace"),
      debug: createWriter("debug"),
      info: createWriter("info"),
      warn: createWriter("warn"),
      error: createWriter("error"),
    };
  }

  /**
   * Sets the level for stdout. Throws `OperatorError` and keeps the current level if `level` is
   * unknown.
   */
  setLevel(level: string): void {
    this.#severity = getLogSeverity(parseLogLevel(level));
  }

  /** Flushes the buffered lines and stops buffering. */
  open(): void {
    const buffered = this.#buffered ?? [];
    this.#buffered = undefined;
    for (const line of buffered) this.#write(line);
  }

  /**
   * Adds `sink` as a second destination for the records that pass the stdout log level. It receives
   * them immediately, even while stdout is buffered.
   */
  copyTo(sink: TextSink): void {
    this.#copySink = sink;
  }

  /** Also sends all future records to a pino-compatible `logger`, which applies its own level. */
  forwardTo(logger: StructuredLogger): void {
    this.#logger = logger;
  }

  /**
   * Replays the recent lines at or above `level` to `sink` and then streams new ones. Returns an
   * unsubscribe function.
   */
  monitor(level: string, sink: LineSink): () => void {
    const minLevel = findLogLevel(level);
    if (minLevel === undefined)
      throw new OperatorError(`Unknown log level: ${level.toUpperCase()}`);
    const monitor = { severity: getLogSeverity(minLevel), sink };
    // Iterate over a copy, because the sink may itself log.
    for (const record of [...this.#history]) {
      if (getLogSeverity(record.level) >= monitor.severity) sink(formatLogLine(record));
    }
    this.#monitors.add(monitor);
    return () => this.#monitors.delete(monitor);
  }

  #dispatch(record: LogRecord): void {
    if (this.#history.push(record) > historySize) this.#history.shift();
    const severity = getLogSeverity(record.level);
    if (this.#logger !== undefined) writeLogRecord(this.#logger, record);
    if (severity >= this.#severity) {
      this.#copySink?.(record.level, formatText(record));
      const text = this.#format(record);
      if (this.#buffered === undefined) this.#write(text);
      else if (this.#buffered.push(text) > maxBufferedLines) this.#buffered.shift();
    }
    let line: string | undefined;
    for (const monitor of this.#monitors) {
      if (severity < monitor.severity) continue;
      line ??= formatLogLine(record);
      monitor.sink(line);
    }
  }
}

/**
 * Writes a record to a pino-compatible logger. A field whose name is reserved gets a leading
 * underscore, so that the JSON object has no duplicate keys.
 */
export function writeLogRecord(
  logger: StructuredLogger,
  { component, fields, level, message }: LogRecord,
): void {
  const entry: Record<string, unknown> = { component };
  for (const [key, value] of Object.entries(fields)) {
    entry[reservedKeys.has(key) ? `_${key}` : key] = value instanceof Error ? value.message : value;
  }
  logger[level](entry, message);
}

function formatIndentedLine(record: LogRecord): string {
  return `    ${formatLogLine(record)}\n`;
}

/**
 * Formats a record in Serf's log format, `YYYY/MM/DD HH:MM:SS [LEVEL] component: text` in local
 * time, followed by ` key=value` fields. The result has no indentation or newline.
 *
 * Control characters are escaped, so that a name chosen by a peer cannot inject log lines.
 */
export function formatLogLine(record: LogRecord): string {
  return `${formatTime(record.time)} [${formatLogLevel(record.level)}] ${formatText(record)}`;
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

/** Escapes control characters with sequences that are also valid inside a JSON string. */
export function escapeForLog(text: string): string {
  return text.replace(controlCharacters, (character) => {
    if (character === "\n") return "\\n";
    if (character === "\t") return "\\t";
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
