import { OperatorError } from "../../base/errors.ts";

export const logFormats = ["text", "json"] as const;

type LogFormat = (typeof logFormats)[number];

/** Parses a case-insensitive `-log-format` value. Throws {@link OperatorError} if it is unknown. */
export function parseLogFormat(text: string): LogFormat {
  const format = logFormats.find((name) => name === text.toLowerCase());
  if (format !== undefined) return format;
  throw new OperatorError(
    `-log-format (log_format): invalid format ${JSON.stringify(text)} (expected text or json)`,
    { code: "GOSSIPD_ERR_INVALID_CONFIG" },
  );
}
