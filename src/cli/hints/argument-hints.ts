import { quoteValue } from "../../base/input/input-mistakes.js";
import { getPathKind, isExecutable } from "../../system/paths.js";
import type { CliCommand } from "../command.js";
import { formatPastedDashWarning, isPastedFlag } from "./pasted-dashes.js";

/** A flag that reads a path, which users may pass as a positional argument instead. */
interface PathFlag {
  readonly flag: string;
  /** Whether the flag can read the existing `path`. */
  readonly accepts: (path: string) => boolean;
  readonly advice: string;
}

const isDirectory = (path: string): boolean => getPathKind(path) === "directory";
const isNotDirectory = (path: string): boolean => !isDirectory(path);

/** A path's name does not prove what it contains, so a warning lists every flag that accepts it. */
const pathFlags: readonly PathFlag[] = [
  { flag: "config-file", accepts: isNotDirectory, advice: "FILE for an agent configuration" },
  { flag: "config-dir", accepts: isDirectory, advice: "DIR for agent configuration files" },
  { flag: "lb", accepts: isNotDirectory, advice: "FILE for a load balancer configuration" },
  { flag: "event-handler", accepts: isExecutable, advice: "SCRIPT for an event handler" },
  {
    flag: "proxy-config",
    accepts: () => true,
    advice: "PATH for an HAProxy or nginx configuration",
  },
  { flag: "keepalived", accepts: isNotDirectory, advice: "FILE for a keepalived configuration" },
  { flag: "template", accepts: isNotDirectory, advice: "@FILE for an output template" },
];

/**
 * Returns warning lines for positional arguments that were probably meant as flags: those with a
 * typographic dash, and existing paths that the command does not read.
 */
export function formatArgumentWarnings(
  command: CliCommand,
  positionals: readonly string[],
): string {
  // The arguments after an application's name belong to the application.
  if (command.tail === "application")
    return positionals.slice(0, 1).filter(isPastedFlag).map(formatPastedDashWarning).join("");
  // Without an application, a lone dash is more likely a payload than a mistyped `--`.
  const pasted = positionals.filter((argument) => argument.length > 1 && isPastedFlag(argument));
  // A path that follows a pasted flag is probably the value of that flag.
  if (pasted.length > 0) return pasted.map(formatPastedDashWarning).join("");
  return positionals.map((argument) => formatUnreadPathWarning(command, argument)).join("");
}

function formatUnreadPathWarning({ options }: CliCommand, path: string): string {
  if (getPathKind(path) === "missing") return "";
  const fixes = pathFlags
    .filter(({ accepts, flag }) => options.some((option) => option.flag === flag) && accepts(path))
    .map(({ advice, flag }) => `-${flag} ${advice}`);
  if (fixes.length === 0) return "";
  return `Warning: ${quoteValue(path)} is not read without a flag; use ${fixes.join(", or ")}.\n`;
}
