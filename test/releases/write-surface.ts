// Usage: write-surface BUILT_RELEASE BASELINE_DIRECTORY. The script `record` bundles and runs this file.
import { join } from "node:path";
import { extendBaseline } from "./baseline.js";
import { findCoverageGaps } from "./json/coverage.js";
import { deriveJsonSurface } from "./json/derive.js";
import { withAgent } from "./live/agent.js";
import { observeSurface } from "./live/observe.js";
import { listShippedPaths } from "./shipped-paths.js";

const [root = "", baseline = ""] = process.argv.slice(2);
const observed = await withAgent(root, observeSurface);
const json = deriveJsonSurface(root);
const gaps = findCoverageGaps(json, observed);
if (gaps.length > 0)
  throw new Error(`the release's JSON is not fully covered:\n${gaps.join("\n")}`);
extendBaseline(join(baseline, "surface.txt"), observed);
extendBaseline(join(baseline, "json.txt"), json.lines);
extendBaseline(join(baseline, "paths.txt"), listShippedPaths(root));
