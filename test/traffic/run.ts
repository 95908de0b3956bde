// Usage: npm run test:lb [-- --full] [VITEST_ARGUMENT...]
// Runs the load balancer tests against real proxies. --full runs the whole differential matrix, and
// the other tests with more rounds and larger pools.
import { spawnSync } from "node:child_process";

const cliArgs = process.argv.slice(2);
const args = [
  "vitest",
  "run",
  "--project",
  "traffic",
  ...cliArgs.filter((arg) => arg !== "--full"),
];
const env = { ...process.env, ...(cliArgs.includes("--full") ? { TEST_LB_FULL: "1" } : {}) };
const { status } = spawnSync("npx", args, { stdio: "inherit", env });
process.exit(status ?? 1);
