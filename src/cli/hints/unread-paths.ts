import { quoteValue } from "../../base/input/input-mistakes.ts";
import { getPathKind, isExecutable } from "../../system/paths.ts";
import type { CliCommand } from "../command.ts";

/** A flag that reads a path, which users may pass as a positional argument instead. */
interface PathFlag {
  readonly flag: string;
  /** Whether the flag can read the existing `path`. */
  readonly accepts: (path: string) => boolean;
  readonly advice: string;
}

const isDirectory = (path: string): boolean => getPathKind(path) === "directory";
const isNotDirectory = (path: string): boolean => !isDirectory(path);

/** A path's name does not prove what it contains, so a hint lists every flag that accepts it. */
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

/** Returns a hint if `path` exists and the command has a flag that would read it. */
export function explainUnreadPath({ options }: CliCommand, path: string): string | undefined {
  if (getPathKind(path) === "missing") return undefined;
  const fixes = pathFlags
    .filter(({ accepts, flag }) => options.some((option) => option.flag === flag) && accepts(path))
    .map(({ advice, flag }) => `-${flag} ${advice}`);
  if (fixes.length === 0) return undefined;
  return `Warning: ${quoteValue(path)} is not read without a flag; use ${fixes.join(", or ")}.`;
}
