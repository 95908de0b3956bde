import { spawnSync } from "node:child_process";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { packageRoot } from "../../test/support/harness/agent-process.ts";
import { readResults, renderResults } from "./results.ts";

export const dockerUsage = `  docker [--only FILE,...] [--save FILE]
      Run the Docker scenarios (about 20 minutes) and print each time next to its target.
      --only selects test files in test/docker by name, such as "lab,roles".
  docker --results FILE
      Print the results that --save or DOCKER_RESULTS=FILE npm run test:docker wrote.
`;

/**
 * Runs the scenarios in test/docker, which print their results table at the end, or prints the
 * table of an earlier run. Returns the exit code. A missed target is not a failure.
 */
export function benchDocker(args: readonly string[]): number {
  const { values } = parseArgs({
    args: [...args],
    options: { only: { type: "string" }, save: { type: "string" }, results: { type: "string" } },
  });
  if (values.results !== undefined) {
    process.stdout.write(renderResults(readResults(values.results)));
    return 0;
  }
  const files = values.only?.split(",").map((name) => `test/docker/${name}.test.ts`) ?? [];
  const env = values.save === undefined ? {} : { DOCKER_RESULTS: resolve(values.save) };
  const { status } = spawnSync(resolve(packageRoot, "test/docker/run.sh"), files, {
    cwd: packageRoot,
    env: { ...process.env, ...env },
    stdio: "inherit",
  });
  return status ?? 1;
}
