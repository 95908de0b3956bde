import type { LogFields, StructuredLogger } from "../../src/base/log.ts";

export interface LogLine {
  readonly level: keyof StructuredLogger;
  readonly message: string;
  readonly fields: LogFields;
}

/** A `Log` that records every line for assertions. */
export class RecordedLog implements StructuredLogger {
  readonly lines: LogLine[] = [];

  trace(fields: LogFields, message: string): void {
    this.lines.push({ level: "trace", message, fields });
  }

  debug(fields: LogFields, message: string): void {
    this.lines.push({ level: "debug", message, fields });
  }

  info(fields: LogFields, message: string): void {
    this.lines.push({ level: "info", message, fields });
  }

  warn(fields: LogFields, message: string): void {
    this.lines.push({ level: "warn", message, fields });
  }

  error(fields: LogFields, message: string): void {
    this.lines.push({ level: "error", message, fields });
  }

  /** Returns the messages logged at `level`, in order. */
  messagesAt(level: keyof StructuredLogger): string[] {
    return this.lines.filter((line) => line.level === level).map((line) => line.message);
  }
}
