import { execFileSync } from "node:child_process";

/**
 * Compiles the sources. The unit tests import the compiled output, so this must also run when a single test
 * file is run manually.
 */
export function setup(): void {
  execFileSync("node_modules/.bin/tsc", ["-b"], { stdio: "inherit" });
}
