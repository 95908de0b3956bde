// Usage: write-surface BUILT_RELEASE BASELINE_DIRECTORY. The script `record` bundles and runs this file.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { withAgent } from "./live/agent.js";
import { observeSurface } from "./live/observe.js";

const [root = "", baseline = ""] = process.argv.slice(2);
const lines = await withAgent(root, observeSurface);
writeFileSync(join(baseline, "surface.txt"), `${lines.join("\n")}\n`);
