// Usage: write-surface BUILT_RELEASE VERSION SNAPSHOT_FILE. The script `record` bundles and runs this file.
import { writeFileSync } from "node:fs";
import { withAgent } from "./live/agent.js";
import { observeSurface } from "./live/observe.js";
import { listManualFacts, listManualPaths, pathsSubject } from "./manual.js";
import { formatSnapshot, listFacts } from "./snapshot.js";

const [root = "", version = "", file = ""] = process.argv.slice(2);
const facts = [
  ...(await withAgent(root, observeSurface)),
  ...listManualFacts(root),
  ...listFacts(pathsSubject, listManualPaths(root)),
];
writeFileSync(file, formatSnapshot(version, facts));
