import { execFileSync } from "node:child_process";

/** The fast tests import `src` as it is built, so a single file that is run by hand builds it too. */
export function setup(): void {
  execFileSync("node_modules/.bin/tsc", ["-b", "src/cli", "src/demo", "src/lib"], {
    stdio: "inherit",
  });
}
