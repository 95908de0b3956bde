// Users keep their copy of docker/site, so that of the previous release must work with this tree's image.
import { cpSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { readDocPage, root } from "../support/docs/doc-pages.ts";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { previousRelease } from "../traffic/support/releases.ts";
import { parseKeptReleases, Site, siteAddress, siteDirectory } from "./production/site.ts";
import { buildTimeout, docker, gossipdImage, run } from "./support/engine.ts";
import { ensureImage } from "./support/setup.ts";

/** Stands for the user's image "gossipd", which an upgrade replaces. */
const installedImage = "gossipd-installed";

const currentVersion = JSON.parse(readDocPage("package.json")).version;

describe(`a copy of the site of ${previousRelease}`, { timeout: 2 * buildTimeout }, () => {
  const [oldVersion, commit] = previousRelease.split("-");
  const oldImage = `gossipd-release:${previousRelease}`;
  let tree: string;

  beforeAll(async () => {
    tree = createTempDir("release");
    const script = 'git -C "$1" archive "$2" | tar -x';
    await run("bash", ["-o", "pipefail", "-c", script, "bash", root, commit], { cwd: tree });
    // That release may be built on another version of Node.js.
    const dockerfile = readFileSync(join(tree, "docker/Dockerfile"), "utf8");
    for (const [, image] of dockerfile.matchAll(/^FROM (\S+)/gm)) await ensureImage(image);
    const args = ["build", "--quiet", "-t", oldImage, "-f", "docker/Dockerfile", "."];
    await run("docker", args, { cwd: tree, timeout: buildTimeout });
  });

  afterAll(async () => {
    removeTempDir(tree);
    await docker("rmi", "--force", oldImage, installedImage);
  });

  test("is upgraded and downgraded unchanged, and its servers' deploys lose no request", async (context) => {
    const site = await startOldSite(context);

    await docker("tag", gossipdImage, installedImage);
    await expectCleanDeploy(site, currentVersion);
    await replaceBalancer(site, currentVersion);
    await expectCleanDeploy(site, currentVersion);

    await docker("tag", oldImage, installedImage);
    await replaceBalancer(site, oldVersion);
    await expectCleanDeploy(site, oldVersion);
  });

  test("needs no other change to use the current deploy script, which finds the kept images", async (context) => {
    const site = await startOldSite(context);
    site.write("web/release", "2");
    await expectCleanDeploy(site, oldVersion);
    cpSync(join(siteDirectory, "deploy.sh"), site.path("deploy.sh"));
    rmSync(site.path("deploy"), { recursive: true, force: true });
    expect(await site.deploy()).toEqual({
      status: 1,
      output: expect.stringContaining("copy that directory"),
    });

    cpSync(join(siteDirectory, "deploy"), site.path("deploy"), { recursive: true });
    const kept = parseKeptReleases((await site.deploy({}, ["rollback"])).output);
    const [previous] = kept.find(([, place]) => place === "not running");
    const { output, status } = await site.rollBack(previous, { WATCH_TIME: "1" });
    expect(status, output).toBe(0);
    expect(output).not.toContain("cannot read HAProxy's counters");
    expect(await site.listReleases()).toEqual(["1"]);
    await expectCleanDeploy(site, oldVersion);
  });

  async function startOldSite(context): Promise<Site> {
    await docker("tag", oldImage, installedImage);
    const source = join(tree, "docker/site");
    return await Site.start(context, { source, image: installedImage, release: "1" });
  }
});

async function expectCleanDeploy(site: Site, version: string): Promise<void> {
  const clients = { fresh: 2, kept: 2, post: 1, report: 1 };
  const load = startLoad({ target: siteAddress, rate: 20, clients });
  await load.waitForRequests(20);

  const { output, status } = await site.deploy();

  await load.waitForRequests(20);
  expect((await load.stop()).lost).toEqual([]);
  expect(status, output).toBe(0);
  expect(output.match(/Clean stop/g)).toHaveLength(2);
  expect(await site.project.runCommands("docker compose exec -T web gossipd version")).toContain(
    version,
  );
}

/** The site is down meanwhile, because it has only one balancer. */
async function replaceBalancer(site: Site, version: string): Promise<void> {
  await site.project.compose("up", "-d", "--build", "--no-deps", "balancer");
  await site.project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving -agree");
  expect(await site.project.exec("balancer", "gossipd version")).toContain(version);
  expect(await site.listReleases()).toEqual(["1"]);
}
