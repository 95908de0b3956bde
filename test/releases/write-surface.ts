// Usage: write-surface BUILT_RELEASE FIXTURE_DIRECTORY. The script `record` bundles and runs this file.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { findCoverageGaps } from "./json/coverage.js";
import { deriveJsonSurface } from "./json/derive.js";
import { withAgent } from "./live/agent.js";
import { observeSurface } from "./live/observe.js";

const [root = "", fixtures = ""] = process.argv.slice(2);
const observed = await withAgent(root, observeSurface);
const json = deriveJsonSurface(root);
const gaps = findCoverageGaps(json, observed);
if (gaps.length > 0)
  throw new Error(`the release's JSON is not fully covered:\n${gaps.join("\n")}`);
writeFileSync(join(fixtures, "surface.txt"), `${observed.join("\n")}\n`);
writeFileSync(join(fixtures, "json.txt"), `${json.lines.join("\n")}\n`);
