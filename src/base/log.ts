/** Structured fields of a log line. They must never contain encryption keys or payloads. */
export type LogFields = Readonly<Record<string, unknown>>;

/**
 * A structured logger.
 *
 * `message` is constant, lowercase and unpunctuated, and variable data goes in `fields`. The
 * exception is lines that Serf users grep for, which keep Serf's exact wording, including the
 * values.
 *
 * Levels: `error` if the operator must act, `warn` if they may need to, `info` for events worth
 * seeing in a quiet cluster, `debug` for each protocol decision and `trace` for each packet.
 */
export interface StructuredLogger {
  trace(fields: LogFields, message: string): void;
  debug(fields: LogFields, message: string): void;
  info(fields: LogFields, message: string): void;
  warn(fields: LogFields, message: string): void;
  error(fields: LogFields, message: string): void;
}
