import { createRequire } from "node:module";
import { dirname, join } from "node:path";

/** Where this package is, whichever way this file was compiled. */
export const packageRoot = dirname(createRequire(import.meta.url).resolve("gossipd/package.json"));

/** Our own program, as a user starts it. */
export const gossipd: readonly [string, string] = [
  process.execPath,
  join(packageRoot, "bin", "gossipd.js"),
];
