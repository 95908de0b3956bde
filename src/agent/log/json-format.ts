import { pino } from "pino";
import { escapeForLog, type LogRecordFormatter, writeLogRecord } from "./log-router.ts";

/**
 * Creates the formatter for `-log-format json`. Import this module lazily: pino loads
 * worker threads and adds to the agent's start-up time and memory.
 *
 * pino serialises each record, but the agent writes the line itself, because pino's own
 * destinations either block on a stalled reader or buffer without a bound.
 */
export function createJsonLogFormatter(): LogRecordFormatter {
  let time = 0;
  let line = "";
  const logger = pino(
    {
      // Let pino emit every record, because the caller has already filtered by level.
      level: "trace",
      base: null,
      formatters: { level: (level) => ({ level }) },
      timestamp: () => `,"time":"${new Date(time).toISOString()}"`,
    },
    {
      write(text: string): void {
        line = text;
      },
    },
  );
  return (record) => {
    time = record.time;
    writeLogRecord(logger, record);
    // `JSON.stringify` does not escape line separators or bidirectional overrides, which a peer
    // could put in its name.
    return `${escapeForLog(line.trimEnd())}\n`;
  };
}
