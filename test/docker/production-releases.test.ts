// How the site's deploy.sh treats a release: its watch, its image, its jobs, and what it cleans up.
import { existsSync, mkdirSync, utimesSync, writeFileSync } from "node:fs";
import { describe, expect, onTestFinished, test } from "vitest";
import { signalGroup } from "../../src/system/processes/process-group.ts";
import { readCodeBlock } from "../support/docs/doc-pages.ts";
import { pause, timeUntil } from "../support/harness/waiting.ts";
import { findProgram } from "../support/system/programs.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { checklist, Site, siteAddress } from "./production/site.ts";
import { buildTimeout, docker, run } from "./support/engine.ts";

const options = { timeout: 2 * buildTimeout };

const forever = "86400";

describe("the watch", options, () => {
  test("rolls back a release that serves, but then crashes or fails its check", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const old = await site.project.containers("web");
    const breakWhileWatched = async (timeout: string, ...command: string[]) => {
      const deploy = site.startDeploy({ START_TIMEOUT: timeout, WATCH_TIME: forever });
      await timeUntil("the deploy waits", () => deploy.stdout.includes("Waiting up to"));
      await site.project.exec("balancer", "gossipd wait -members 4 -tag role=web -serving");
      const container = (await site.project.containers("web")).find((id) => !old.includes(id));
      await docker("exec", "--detach", container, ...command);
      expect(await deploy.exited, deploy.combinedOutput).toBe(1);
      expect(await site.project.containers("web")).toEqual(old);
      return deploy.stderr;
    };
    site.write("web/release", "2");

    expect(
      await breakWhileWatched(forever, "node", "-e", "fetch('http://127.0.0.1:8080/crash')"),
    ).toContain("nothing was deployed: a new container crashed");
    expect(await breakWhileWatched("30", "touch", "/tmp/sick")).toContain("did not keep serving");
    expect(await site.listReleases()).toEqual(["1"]);
  });

  test("stops a release that passes its check but fails its requests, unless the old one fails too", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const old = await site.project.containers("web");
    startLoad({ target: siteAddress, rate: 20, clients: { fresh: 4 } });

    for (const release of ["errors", "cut-off"]) {
      site.write("web/release", release);
      const { output, status } = await site.deploy({ START_TIMEOUT: forever, WATCH_TIME: "5" });
      expect(status, output).toBe(1);
      expect(output).toMatch(
        /the new servers failed [1-9]\d* of \d+ requests, and the others 0 of/,
      );
      expect(output).toMatch(/nothing was deployed: .* set WATCH_TIME=0\.\n/);
      expect(output).not.toContain("deploy.sh rollback");
      expect(await site.project.containers("web")).toEqual(old);
    }

    for (const id of old) await docker("exec", id, "touch", "/tmp/outage");
    site.write("web/release", "errors");
    const { output, status } = await site.deploy({ START_TIMEOUT: forever, WATCH_TIME: "5" });
    expect(status, output).toBe(0);
    expect(output).toMatch(/failed [1-9]\d* of \d+ requests, and the others [1-9]/);
    expect(output).not.toContain("too little traffic");
  });

  test("says that it cannot judge a release without traffic, and is skipped for a maintenance page", async (context) => {
    const site = await Site.start(context, { release: "1" });
    site.write("web/release", "2");
    const quiet = await site.deploy({ WATCH_TIME: "1" });
    expect(quiet.status, quiet.output).toBe(0);
    expect(quiet.output).toContain("0 of 0 requests, and the others 0 of 0.\nThat is too little");
    expect(quiet.output).not.toContain("cannot read");

    startLoad({ target: siteAddress, rate: 20, clients: { fresh: 4 } });
    site.write("web/release", "errors");
    const { output, status } = await site.deploy({ WATCH_TIME: "0" });
    expect(status, output).toBe(0);
    expect(await site.listReleases()).toEqual(["errors"]);
  });

  test("starts again after a lapse in readiness", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const old = await site.project.containers("web");
    site.write("web/release", "warm-up");
    const deploy = site.startDeploy({ START_TIMEOUT: forever, WATCH_TIME: "12" });
    await timeUntil("the deploy waits", () => deploy.stdout.includes("Waiting up to"));

    // A watch that ignored the lapse would end in this time.
    await pause(18_000);
    expect(deploy.combinedOutput).not.toMatch(/Draining|Rolling back/);
    for (const id of await site.project.containers("web")) {
      if (!old.includes(id)) await docker("exec", id, "touch", "/tmp/warm");
    }

    expect(await deploy.exited, deploy.combinedOutput).toBe(0);
    expect(await site.listReleases()).toEqual(["warm-up"]);
  });
});

describe("a service with image: instead of build:", options, () => {
  // Nothing listens on this port, so every pull fails.
  const repository = "127.0.0.1:1/gossipd-test-app";

  test("is never pulled or renamed behind the user's back", async (context) => {
    const load = async (site: Site, release: string, tag: string): Promise<void> => {
      site.write("web/release", release);
      await docker("build", "--quiet", "-t", `${repository}:${tag}`, site.path("web"));
    };
    const site = await Site.start(context, {
      release: "1",
      async prepare(copy) {
        await load(copy, "1", "1");
        copy.edit("compose.yaml", "build: web", `image: ${repository}:1`);
      },
    });

    const unchanged = await site.deploy();
    expect(unchanged.status, unchanged.output).toBe(0);
    expect(unchanged.output).toMatch(/is unchanged.*pull_policy: always/s);

    await load(site, "2", "2");
    site.edit("compose.yaml", `${repository}:1`, `${repository}:2`);
    site.write("compose.override.yaml", "services: {web: {environment: {RELEASE: crash}}}");
    const failed = await site.deploy();
    expect(failed.status, failed.output).toBe(1);
    expect(failed.output).toContain(`Change it back to ${repository}:1`);

    site.write("compose.override.yaml", "services: {web: {pull_policy: always}}");
    expect(await site.deploy()).toEqual({
      status: 1,
      output: expect.stringContaining("could not be pulled"),
    });

    site.write("compose.override.yaml", "services: {}");
    const retried = await site.deploy();
    expect(retried.status, retried.output).toBe(0);
    expect(retried.output).not.toContain("unchanged");
    expect(await site.listReleases()).toEqual(["2"]);
  });
});

describe("the jobs that web waits for", options, () => {
  const readJobLog = (site: Site): string[] => site.read("data/log").trim().split("\n");
  const logStep = (name: string): string =>
    `fs.statSync("/data/up"); fs.appendFileSync("/data/log", "${name} " + fs.readFileSync("release") + "\\n")`;

  /** Extends the checklist's example with a database, and with a job that sorts first but must run last. */
  function addJobs(site: Site): void {
    mkdirSync(site.path("data"));
    site.write("web/migrate.js", `const fs = require("node:fs"); ${logStep("migrate")}`);
    site.write(
      "compose.override.yaml",
      readCodeBlock(checklist, "yaml", "migrate.js")
        .replace(
          "  web:\n",
          `    user: root
    volumes: ["./data:/data"]
    depends_on: { database: { condition: service_healthy } }
  database:
    image: debian:bookworm-slim
    init: true
    command: [sh, -c, "rm -f /data/up; sleep 3; touch /data/up; exec sleep 900"]
    environment: { SETTING: one }
    healthcheck: { test: [CMD, test, -e, /data/up], interval: 1s, retries: 120 }
    volumes: ["./data:/data"]
  fill:
    build: web
    entrypoint: [node, -e, ${JSON.stringify(logStep("fill"))}]
    user: root
    volumes: ["./data:/data"]
    depends_on: { migrate: { condition: service_completed_successfully } }
  web:\n`,
        )
        .concat("      fill: { condition: service_completed_successfully }\n"),
    );
  }

  test("run in order before the release, with a database that is started but never recreated", async (context) => {
    const site = await Site.start(context, { release: "1", prepare: addJobs });
    const database = await site.project.container("database");
    await docker("stop", database);
    site.edit("compose.override.yaml", "SETTING: one", "SETTING: two");
    site.write("web/release", "2");

    const { output, status } = await site.deploy();

    expect(status, output).toBe(0);
    expect(readJobLog(site)).toEqual(["migrate 1", "fill 1", "migrate 2", "fill 2"]);
    expect(output).toMatch(/Running the job fill.*Waiting up to/s);
    expect(await site.project.container("database")).toBe(database);
  });

  test("run in a shell that exits after any failure under command, as bash 3.2 does", async (context) => {
    const site = await Site.start(context, { release: "1", prepare: addJobs });
    const script = 'command() { builtin command "$@" || exit; }; WATCH_TIME=0; . ./deploy.sh';
    const output = await run("bash", ["-c", script, "./deploy.sh"], site.project.shellOptions);
    expect(output).toMatch(/Running the job migrate.*Deployed\./s);
  });

  test("stop the deploy if they fail or are interrupted, and get their images back", async (context) => {
    const site = await Site.start(context, { release: "1", prepare: addJobs });
    const old = await site.project.containers("web");
    site.write("web/release", "2");

    site.write("web/migrate.js", 'console.log("no such table"); process.exit(7);');
    const { output, status } = await site.deploy();
    expect(status, output).toBe(1);
    expect(output).toMatch(/no such table.*the job migrate failed with exit status 7/s);

    site.write("web/migrate.js", 'console.log("locked"); setTimeout(() => {}, 600_000);');
    const deploy = site.startDeploy();
    await timeUntil("the job runs", () => deploy.stdout.includes("locked"));
    signalGroup(deploy.pid, "SIGINT");
    expect(await deploy.exited, deploy.combinedOutput).toBe(1);
    expect(await docker("ps", "--quiet", "--filter", `name=${site.project.name}-migrate`)).toBe("");

    await site.project.compose("up", "-d");
    expect(await site.project.containers("web")).toEqual(old);
    expect(readJobLog(site).filter((line) => !line.endsWith(" 1"))).toEqual([]);
  });
});

describe("a deploy", options, () => {
  test("removes its own old images and logs, and nothing else", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const label = "com.docker.compose.project";
    const buildOther = `echo 'FROM debian:bookworm-slim' | docker build --quiet --label ${label}=other -`;
    const otherImage = (await run("sh", ["-c", buildOther])).trim();
    onTestFinished(async () => void (await docker("rmi", otherImage)));
    mkdirSync(site.path("logs/kept"), { recursive: true });
    const addLog = (name: string, days: number): string => {
      const time = new Date(Date.now() - days * 86_400_000);
      site.write(`logs/${name}`, "");
      utimesSync(site.path(`logs/${name}`), time, time);
      return site.path(`logs/${name}`);
    };
    const expired = [
      addLog("20000101-000000-0123456789ab.log", 32),
      addLog("20000101-000000-10.0.0.11-0123456789ab.log", 32),
    ];
    const kept = [
      addLog("20000102-000000-0123456789ab.log", 29),
      addLog("20000101-000000-incident-one.log", 400),
      addLog("kept/20000101-000000-0123456789ab.log", 400),
    ];

    for (const release of ["2", "3"]) {
      site.write("web/release", release);
      const { output, status } = await site.deploy();
      expect(status, output).toBe(0);
    }

    const listUnnamed = (project: string) =>
      docker("images", "--quiet", "-f", "dangling=true", "-f", `label=${label}=${project}`);
    expect(await listUnnamed(site.project.name)).toBe("");
    expect(await listUnnamed("other")).not.toBe("");
    expect([...expired, ...kept].filter((file) => existsSync(file))).toEqual(kept);
  });

  test("is refused with invalid options, or with a Compose that prints no project name", async (context) => {
    const site = await Site.start(context);
    const old = await site.project.containers("web");
    mkdirSync(site.path("bin"));
    const oldDocker = `#!/bin/sh\n${findProgram("docker")} "$@" | grep -v '^name:'\n`;
    writeFileSync(site.path("bin/docker"), oldDocker, { mode: 0o755 });

    for (const [variables, message] of [
      [{ PATH: `${site.path("bin")}:${process.env.PATH}` }, "upgrade to Docker Compose 2.24"],
      [{ WATCH_TIME: "1m" }, 'WATCH_TIME must be a number of seconds, not "1m"'],
      [{ SERVICE: "balancer" }, "SERVICE=balancer needs WEB_HOSTS"],
    ] as const) {
      const output = expect.stringContaining(message);
      expect(await site.deploy(variables)).toEqual({ status: 1, output });
    }
    expect(await site.project.containers("web")).toEqual(old);
  });
});
