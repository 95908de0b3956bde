import { readFileSync } from "node:fs";
import { join } from "node:path";
import { findPackageRoot } from "../../system/package-root.ts";
import type { CliCommand } from "../command.ts";

export const versionCommand: CliCommand = {
  name: "version",
  usage: "",
  description: "Prints the gossipd version and the supported Serf protocol versions.",
  examples: { "Print the version": "version" },
  options: [],
  run: async (_args, terminal) => {
    // Upgrade scripts grep for the second line, so it must not change.
    terminal.out(`${readPackageVersion()}\nAgent Protocol: 5 (Understands back to: 2)\n`);
    return 0;
  },
};

/** Reads the version from package.json. */
export function readPackageVersion(): string {
  const file = join(findPackageRoot(), "package.json");
  const { version } = JSON.parse(readFileSync(file, "utf8")) as { version: string };
  return version;
}
