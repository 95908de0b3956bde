// "deploy.sh rollback" on one host.
import { describe, expect, test } from "vitest";
import { readCodeBlock, readShellBlock } from "../support/docs/doc-pages.ts";
import { timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import {
  checklist,
  findUndoTarget,
  parseKeptReleases,
  Site,
  siteAddress,
} from "./production/site.ts";
import { buildTimeout, docker } from "./support/engine.ts";

describe("a rollback", { timeout: 2 * buildTimeout }, () => {
  test("deploys the previous image with the current settings, without a build, a job or a lost request", async (context) => {
    const site = await Site.start(context, {
      release: "1",
      environment: { EDITION: "one" },
      prepare(copy) {
        copy.write("web/migrate.js", "");
        copy.write("compose.override.yaml", readCodeBlock(checklist, "yaml", "migrate.js"));
      },
    });
    const first = await deployRelease(site, "2");
    site.edit("compose.yaml", 'EDITION: "one"', 'EDITION: "two"');
    expect(await deployRelease(site, "2")).toBeUndefined();
    site.edit("web/Dockerfile", "WORKDIR", "RUN false\nWORKDIR");
    const load = startLoad({ target: siteAddress, rate: 20, clients: { fresh: 2, kept: 2 } });

    const command = readShellBlock(checklist, "deploy.sh rollback").replace(/\w{12}/, first);
    const output = await site.project.runCommands(`WATCH_TIME=0 ${command}`);

    expect((await load.stop()).lost).toEqual([]);
    expect(output).not.toContain("Running the job");
    expect(output.match(/Clean stop/g)).toHaveLength(2);
    expect(await site.listReleases()).toEqual(["1"]);
    expect(await site.project.compose("exec", "-T", "web", "printenv", "EDITION")).toBe("two\n");

    await site.project.compose("up", "-d");
    await site.project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving -agree");
    expect(await site.listReleases()).toEqual(["1"]);

    await expectRollback(site, findUndoTarget(output), "2");
  });

  test("changes nothing without a kept release's name, or if that release already serves", async (context) => {
    const site = await Site.start(context, { release: "listed-1" });
    const first = await deployRelease(site, "listed-2");
    site.write("web/release", "crash");
    const crash = await site.deploy();
    expect(crash.status, crash.output).toBe(1);
    expect(crash.output).not.toContain("deploy.sh rollback");
    const running = await site.project.containers("web");

    const bare = await site.deploy({}, ["rollback"]);
    expect(bare.status, bare.output).toBe(1);
    expect(bare.output).toContain("a rollback needs the name of a release");
    const kept = parseKeptReleases(bare.output);
    expect(kept, bare.output).toEqual([
      [expect.any(String), "running on this host"],
      [first, "not running"],
    ]);
    for (const name of ["0123456789ab", first.slice(0, 6), "previous", ""]) {
      const { output, status } = await site.rollBack(name);
      expect(status, output).toBe(1);
      expect(parseKeptReleases(output)).toEqual(kept);
    }
    expect(await site.deploy({}, ["rollback", first, "now"])).toEqual({
      status: 1,
      output: expect.stringContaining("unexpected argument"),
    });
    const [[second]] = kept;
    expect(await site.rollBack(second)).toEqual({
      status: 0,
      output: `The release ${second} already serves everywhere, so nothing was changed.\n`,
    });
    expect(await site.project.containers("web")).toEqual(running);

    await docker("stop", running[0]);
    expect(await expectRollback(site, second, "listed-2")).toContain("Deployed.");

    await expectRollback(site, first, "listed-1");
    expect(await expectRollback(site, first, "listed-1")).toContain("nothing was changed");
  });

  test("undoes a deploy that was killed, and keeps its target if it fails itself", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const first = await deployRelease(site, "2");
    const second = (await listKeptReleases(site)).find((name) => name !== first);
    site.write("web/release", "3");
    const deploy = site.startDeploy({ WATCH_TIME: "86400" });
    await deploy.waitFor("watches", () => deploy.stdout.includes("watching"), buildTimeout);
    await site.project.exec("balancer", "gossipd wait -members 4 -tag role=web -serving");
    await deploy.kill();
    expect(await listKeptReleases(site)).toHaveLength(3);

    expect(await expectRollback(site, second, "2")).not.toContain("deploy.sh rollback");
    const running = await site.project.containers("web");
    expect(running).toHaveLength(2);

    site.write("compose.override.yaml", "services: {web: {environment: {RELEASE: crash}}}");
    const failed = await site.rollBack(first);
    expect(failed.status, failed.output).toBe(1);
    expect(failed.output).not.toContain("deploy.sh rollback");
    site.write("compose.override.yaml", "services: {}");
    await site.project.compose("up", "-d");
    expect(await site.project.containers("web")).toEqual(running);

    const killed = site.startDeploy({ WATCH_TIME: "86400" }, ["rollback", first]);
    await timeUntil("the rollback waits", () => killed.stdout.includes("watching"));
    await killed.kill();
    await expectRollback(site, first, "1");
  });

  test("is stopped by the watch if the earlier release now fails its requests", async (context) => {
    const site = await Site.start(context, { release: "errors" });
    const failing = await deployRelease(site, "2");
    startLoad({ target: siteAddress, rate: 20, clients: { fresh: 4 } });

    const { output, status } = await site.rollBack(failing, {
      START_TIMEOUT: "86400",
      WATCH_TIME: "5",
    });

    expect(status, output).toBe(1);
    expect(output).toContain("nothing was deployed: the new servers failed far more requests");
    expect(await site.listReleases()).toEqual(["2"]);
  });

  test("of an image: is refused while docker compose up would bring the newer one back", async (context) => {
    // Nothing listens on this port, so every pull fails.
    const repository = "127.0.0.1:1/gossipd-test-rollback";
    const load = async (site: Site, release: string, tag: string): Promise<void> => {
      site.write("web/release", release);
      await docker("build", "--quiet", "-t", `${repository}:${tag}`, site.path("web"));
    };
    // No other test has these releases, so their images have no further names.
    const site = await Site.start(context, {
      release: "old",
      async prepare(copy) {
        await load(copy, "old", "a");
        copy.edit("compose.yaml", "build: web", `image: ${repository}:a`);
      },
    });
    const expectRefusal = async (target: string, message: string): Promise<void> =>
      expect(await site.rollBack(target)).toEqual({
        status: 1,
        output: expect.stringContaining(message),
      });

    const unrelatedName = "127.0.0.1:1/an-unrelated-name";
    await docker("tag", `${repository}:a`, unrelatedName);
    await load(site, "new", "b");
    site.edit("compose.yaml", `${repository}:a`, `${repository}:b`);
    const old = await deployRelease(site, "new");
    await expectRefusal(old, `Change the web service's image to ${repository}:a`);
    await docker("rmi", unrelatedName);
    site.edit("compose.yaml", `${repository}:b`, `${repository}:a`);
    site.write("compose.override.yaml", "services: {web: {pull_policy: always}}");
    await expectRollback(site, old, "old");

    site.write("compose.override.yaml", "services: {}");
    await docker("tag", `${repository}:b`, `${repository}:a`);
    expect(await deployRelease(site, "new")).toBe(old);
    site.write("compose.override.yaml", "services: {web: {pull_policy: always}}");
    await expectRefusal(old, "Remove the web service's pull_policy");
    site.write("compose.override.yaml", "services: {}");
    await expectRollback(site, old, "old");
  });

  test("of an image: that is pinned by its digest works once the digest is changed back", async (context) => {
    // An image's ID is the only digest that needs no registry.
    const build = async (site: Site, release: string): Promise<string> => {
      site.write("web/release", release);
      const name = `gossipd-test:${release}`;
      await docker("build", "--quiet", "-t", name, site.path("web"));
      return (await docker("image", "inspect", "--format", "{{.Id}}", name)).trim();
    };
    // No other test has these releases, so their images have no further names.
    let first = "";
    const site = await Site.start(context, {
      release: "1",
      async prepare(copy) {
        first = await build(copy, "pinned-1");
        copy.edit("compose.yaml", "build: web", `image: ${first}`);
      },
    });
    const second = await build(site, "pinned-2");
    site.edit("compose.yaml", first, second);
    const target = await deployRelease(site, "pinned-2");
    await docker("rmi", "gossipd-test:pinned-1", "gossipd-test:pinned-2");

    expect(await site.rollBack(target)).toEqual({
      status: 1,
      output: expect.stringContaining("Change the web service's image to its earlier digest"),
    });
    site.edit("compose.yaml", second, first);
    await expectRollback(site, target, "pinned-1");
  });
});

/** Deploys a release of the application, and returns the name that undoes that. */
async function deployRelease(site: Site, release: string): Promise<string | undefined> {
  site.write("web/release", release);
  const { output, status } = await site.deploy();
  expect(status, output).toBe(0);
  return findUndoTarget(output);
}

async function listKeptReleases(site: Site): Promise<string[]> {
  const { output } = await site.deploy({}, ["rollback"]);
  return parseKeptReleases(output).map(([name]) => name);
}

/** Rolls back to `target`, expects that the application responds with `release`, and returns the output. */
async function expectRollback(site: Site, target: string, release: string): Promise<string> {
  const { output, status } = await site.rollBack(target);
  expect(status, output).toBe(0);
  expect(await site.listReleases()).toEqual([release]);
  return output;
}
