import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { baseImages, docker, findCompose, gossipdImage, run } from "./engine.js";
import { figureTable } from "./figures.js";
import { OwnEngine } from "./own-engine.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const standIn = fileURLToPath(new URL("../stand-in.sh", import.meta.url));

/**
 * Global setup. Ensures that a Docker engine and the base images exist, and builds the gossipd
 * image. Fails with the reason instead of skipping if that is not possible. The teardown prints the
 * results table.
 */
export async function setup(): Promise<() => Promise<void>> {
  const folder = mkdtempSync(join(tmpdir(), "gossipd-figures-"));
  const figures = join(folder, "figures");
  process.env.DOCKER_FIGURES = figures;
  const engine = (await isAnswered()) ? undefined : await OwnEngine.start();
  const teardown = async (): Promise<void> => {
    tell(`\n${figureTable(figures)}\n`);
    rmSync(folder, { recursive: true });
    await engine?.stop();
  };
  try {
    const [program, ...first] = await findCompose();
    await run(program, [...first, "version"]);
    for (const image of baseImages) await provide(image);
    await step(`build ${gossipdImage}`, () =>
      run("docker", ["build", "--quiet", "-t", gossipdImage, "-f", "docker/Dockerfile", "."], {
        cwd: root,
        timeout: 600_000,
      }),
    );
  } catch (error) {
    await teardown();
    throw error;
  }
  return teardown;
}

async function isAnswered(): Promise<boolean> {
  try {
    await docker("version");
    return true;
  } catch {
    return false;
  }
}

/** Pulls an image, or builds a local substitute if no registry is reachable. */
async function provide(image: string): Promise<void> {
  if (await succeeds(docker("image", "inspect", image))) return;
  if (await succeeds(step(`pull ${image}`, () => docker("pull", "--quiet", image)))) return;
  await step(`make a stand-in for ${image}`, () => run(standIn, [image]));
}

async function succeeds(work: Promise<unknown>): Promise<boolean> {
  return await work.then(
    () => true,
    () => false,
  );
}

async function step(what: string, work: () => Promise<unknown>): Promise<void> {
  const began = performance.now();
  try {
    await work();
  } finally {
    tell(`${what}: ${Math.round((performance.now() - began) / 1_000)} s\n`);
  }
}

function tell(text: string): void {
  process.stdout.write(text);
}
