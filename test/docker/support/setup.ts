import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { readResults, renderResults } from "../../../bench/docker/results.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { baseImages, buildTimeout, docker, gossipdImage, run } from "./engine.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const standInScript = fileURLToPath(new URL("../stand-in.sh", import.meta.url));

/**
 * Global setup. Ensures that the base images exist, and builds the gossipd image. Fails with the
 * reason instead of skipping if that is not possible. The teardown prints the results table. Set
 * DOCKER_RESULTS to a path to keep the raw results.
 */
export async function setup(): Promise<() => void> {
  if (!(await succeeds(docker("version")))) {
    throw new Error('Docker is not running; "npm run test:docker" starts a temporary engine');
  }
  const directory = createTempDir("results");
  const resultsFile = process.env.DOCKER_RESULTS ?? join(directory, "results.jsonl");
  process.env.DOCKER_RESULTS = resultsFile;
  writeFileSync(resultsFile, "");
  const teardown = (): void => {
    print(`\n${renderResults(readResults(resultsFile))}\n`);
    removeTempDir(directory);
  };
  try {
    // Without buildx, Docker would fall back to its legacy builder.
    for (const plugin of ["compose", "buildx"]) print(`${await docker(plugin, "version")}\n`);
    for (const image of baseImages) await ensureImage(image);
    await timeStep(`build ${gossipdImage}`, () =>
      run("docker", ["build", "--quiet", "-t", gossipdImage, "-f", "docker/Dockerfile", "."], {
        cwd: root,
        timeout: buildTimeout,
      }),
    );
  } catch (error) {
    teardown();
    throw error;
  }
  return teardown;
}

/** Pulls an image, or builds a local substitute if no registry is reachable. */
export async function ensureImage(image: string): Promise<void> {
  if (await succeeds(docker("image", "inspect", image))) return;
  if (await succeeds(timeStep(`pull ${image}`, () => docker("pull", "--quiet", image)))) return;
  await buildStandIn(image);
}

export async function buildStandIn(image: string): Promise<void> {
  await timeStep(`build a substitute for ${image}`, () =>
    run(standInScript, [image], { timeout: buildTimeout }),
  );
}

async function succeeds(work: Promise<unknown>): Promise<boolean> {
  return await work.then(
    () => true,
    () => false,
  );
}

async function timeStep(label: string, work: () => Promise<unknown>): Promise<void> {
  const startedAt = performance.now();
  try {
    await work();
  } finally {
    print(`${label}: ${Math.round((performance.now() - startedAt) / 1_000)} s\n`);
  }
}

function print(text: string): void {
  process.stdout.write(text);
}
