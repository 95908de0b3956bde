import { existsSync } from "node:fs";
import { join } from "node:path";
import { findPackageRoot } from "../../system/package-root.ts";
import type { CliCommand } from "../command.ts";

export const pathCommand: CliCommand = {
  name: "path",
  usage: "[FILE]",
  description:
    "Prints the absolute path of a file or directory that ships with gossipd, such as a sample handler, proxy configuration or systemd unit. Without FILE, prints the directory that contains them all.",
  examples: {
    "Print the path of the sample HAProxy configuration": "path handlers/lb/haproxy.cfg",
  },
  options: [],
  run: async ({ positionals }, terminal) => {
    // The output is meant for a command substitution, so errors must not go to stdout.
    const fail = (message: string): number => {
      terminal.err(`${message}\n`);
      return 1;
    };
    if (positionals.length > 1) return fail(`Expected one file, got ${positionals.length}.`);
    const [file = "."] = positionals;
    const root = findPackageRoot();
    const path = join(root, file);
    if (!`${path}/`.startsWith(`${root}/`) || !existsSync(path)) {
      return fail(
        `${JSON.stringify(file)} does not ship with gossipd. Expected a path relative to ${root}, such as handlers/log.sh.`,
      );
    }
    terminal.out(`${path}\n`);
    return 0;
  },
};
