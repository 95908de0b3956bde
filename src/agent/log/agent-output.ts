import { getErrorMessage } from "../../base/errors.ts";
import type { LogFields } from "../../base/log.ts";
import type { LostLinesFormatter } from "../../system/output/log-file.ts";
import { setCrashReporter } from "../../system/output/process-exit.ts";
import type { LogLevel } from "./log-levels.ts";
import { LogRouter } from "./log-router.ts";

/** The program name and output streams of the agent's process. */
export interface AgentTerminal {
  /** The name that the program was invoked with. */
  readonly program: string;
  /** Writes `text` to stdout verbatim. */
  out(text: string): void;
  /** Writes `text` to stderr verbatim. */
  err(text: string): void;
  /**
   * Sets the formatter for the notice that reports log lines dropped because of a slow reader or a
   * full disk.
   */
  enableLogMode?(formatDropNotice: LostLinesFormatter): void;
}

/** One entry of the start-up banner. */
export interface BannerEntry {
  /** The field name in the JSON format. */
  readonly key: string;
  /** The value. In the text format, an array is printed as one line per item. */
  readonly value: string | boolean | readonly string[];
  /** Formats a line of the text format. */
  readonly format: (value: string) => string;
}

/**
 * Prints the agent's status messages in the format selected by `-log-format`. Unlike log records,
 * these messages do not go to syslog or `monitor`, and the log level does not filter them.
 */
export interface AgentStatusPrinter {
  /** Creates the router for the agent's log. Throws `OperatorError` if `level` is unknown. */
  createLogRouter(level: string): LogRouter;
  /** Prints a progress message, a warning or an error. */
  status(level: LogLevel, message: string): void;
  /** Prints a follow-up to the previous status message. */
  detail(message: string): void;
  banner(message: string, entries: readonly BannerEntry[]): void;
  /** Prints the metrics dump that SIGUSR1 requests. */
  metrics(dump: string): void;
}

/** Creates the default output, which matches Serf's. */
export function createTextStatusPrinter(terminal: AgentTerminal): AgentStatusPrinter {
  const status = (_level: LogLevel, message: string): void => terminal.out(`==> ${message}\n`);
  const detail = (message: string): void =>
    terminal.out(message === "" ? "\n" : `    ${message}\n`);
  return {
    createLogRouter: (level) => new LogRouter(level, (text) => terminal.out(text)),
    status,
    detail,
    banner(message, entries) {
      status("info", message);
      for (const { format, value } of entries) {
        for (const item of [value].flat()) detail(format(String(item)));
      }
    },
    metrics: (dump) => terminal.err(dump),
  };
}

/** Returns a printer that omits the banner and progress messages, but not warnings and errors. */
export function omitProgress(printer: AgentStatusPrinter): AgentStatusPrinter {
  return {
    ...printer,
    status(level, message) {
      if (level !== "info") printer.status(level, message);
    },
    detail() {},
    banner() {},
  };
}

/**
 * Creates the output for `-log-format json`, in which every line is a JSON object. That includes
 * the report of a crash, so this also replaces the crash reporter.
 */
export async function createJsonStatusPrinter(
  terminal: AgentTerminal,
): Promise<AgentStatusPrinter> {
  const { createJsonLogFormatter } = await import("./json-format.ts");
  const formatRecord = createJsonLogFormatter();
  const format = (level: LogLevel, message: string, fields: LogFields = {}): string =>
    formatRecord({ time: Date.now(), level, component: "agent", fields, message });
  const status = (level: LogLevel, message: string): void =>
    terminal.out(format(level, message.replace(/^Warning: /, "").trimEnd()));
  terminal.enableLogMode?.((count, reason) =>
    format("warn", "dropped log lines", { count, reason }),
  );
  setCrashReporter((error) => {
    const stack = error instanceof Error ? error.stack : undefined;
    terminal.out(format("error", "agent crashed", { reason: getErrorMessage(error), stack }));
  });
  return {
    createLogRouter(level) {
      const logs = new LogRouter(level, (text) => terminal.out(text), formatRecord);
      // Unlike the text format, JSON output has no multi-line banner that log records could
      // interrupt, so they need not be buffered during startup.
      logs.open();
      return logs;
    },
    status,
    detail(message) {
      if (message !== "") status("info", message);
    },
    banner(message, entries) {
      const fields = Object.fromEntries(entries.map(({ key, value }) => [key, value]));
      terminal.out(format("info", message, fields));
    },
    metrics(dump) {
      const lines = dump.split("\n").filter((line) => line !== "");
      terminal.err(format("info", "metrics dump", { lines }));
    },
  };
}
