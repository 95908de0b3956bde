// The recipes of docker/separate-agent, with an application whose release each test chooses.
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { waitForResponse } from "../traffic/support/request-host.ts";
import { SiteTraffic } from "./production/traffic.ts";
import { buildTimeout, docker } from "./support/engine.ts";
import { ComposeProject } from "./support/project.ts";

const stack = "separate-agent";
const resolvePath = (path: string) => fileURLToPath(new URL(path, import.meta.url));

interface Server {
  /** The member's name. */
  readonly name: string;
  /** Stops the server as a deploy does, and returns the exit statuses of its containers. */
  stop(): Promise<string[]>;
}

/** Starts the balancer from a copy of the directory, with the README's key. */
async function startBalancer(env = {}) {
  const parent = createTempDir();
  const directory = join(parent, stack);
  cpSync(resolvePath(`../../docker/${stack}`), directory, { recursive: true });
  cpSync(resolvePath("production/release.js"), join(directory, "web/server.js"));
  const key = await docker("run", "--rm", "gossipd", "keygen");
  writeFileSync(join(directory, ".env"), `GOSSIPD_ENCRYPT_KEY=${key}\n`);
  const project = new ComposeProject({ stack, directory, file: null, env });
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write(await project.logs(30));
    await project.down();
    removeTempDir(parent);
  });
  await project.compose("build", "--quiet", "balancer");
  await project.compose("up", "-d", "balancer");
  return project;
}

async function startReplica(project: ComposeProject, release: string): Promise<Server> {
  writeFileSync(join(project.directory, "web/release"), release);
  await project.compose("build", "--quiet", "web");
  const before = await project.containers("web");
  await project.compose("up", "-d", "--no-recreate", `--scale=web=${before.length + 1}`, "web");
  const name = (await project.containers("web")).find((id) => !before.includes(id));
  return {
    name,
    async stop() {
      await docker("stop", name);
      const status = await docker("inspect", "-f", "{{.State.ExitCode}}", name);
      await docker("rm", name);
      return [status];
    },
  };
}

async function startWithSidecar(project: ComposeProject, release: string) {
  const context = join(project.directory, "web");
  const image = `gossipd-test-unchanged:${release}`;
  const dockerfile = 'FROM node:26-bookworm-slim\nCOPY . .\nCMD ["node", "server.js"]\n';
  writeFileSync(join(context, "release"), release);
  writeFileSync(join(context, "Dockerfile"), dockerfile);
  await docker("build", "--quiet", "-t", image, context);
  const server = new ComposeProject({
    stack: `server-${release}`,
    directory: project.directory,
    file: "compose.sidecar.yaml",
    env: { APP_IMAGE: image, CLUSTER_NETWORK: `${project.name}_default` },
  });
  onTestFinished(() => server.down());
  await server.compose("up", "-d");
  return {
    server,
    name: await server.container("net"),
    async stop() {
      await server.compose("stop");
      const containers = [await server.container("agent"), await server.container("app")];
      return (await docker("inspect", "-f", "{{.State.ExitCode}}", ...containers)).split("\n");
    },
  };
}

function waitUntilServing(project: ComposeProject, name: string, timeout = "2m") {
  return project.exec("balancer", `gossipd wait -name ${name} -serving -timeout ${timeout}`);
}

async function getTarget(project: ComposeProject) {
  return { host: await project.address(await project.container("balancer")), port: 8000 };
}

function startTraffic(target) {
  const traffic = new SiteTraffic({ target, longPath: "/slow?ms=900", requestTimeout: 30_000 });
  onTestFinished(async () => void (await traffic.stop()));
  return traffic;
}

async function expectNoLoss(traffic: SiteTraffic): Promise<void> {
  const { long, short } = await traffic.stop();
  expect([...short.lost, ...long.lost]).toEqual([]);
  expect(Math.min(short.total, long.total)).toBeGreaterThan(0);
}

describe("a separate agent", { timeout: buildTimeout }, () => {
  test.for([
    { recipe: "an entry script", start: startReplica },
    {
      recipe: "supervisord",
      start: startReplica,
      env: { WEB_DOCKERFILE: "supervisord.Dockerfile" },
    },
    { recipe: "a sidecar", start: startWithSidecar },
  ])(
    "with $recipe, refuses a broken release and deploys a good one without losing a request",
    async ({ env, start }) => {
      const project = await startBalancer(env);
      const old = await start(project, "v1");
      await waitUntilServing(project, old.name);
      const target = await getTarget(project);
      const traffic = startTraffic(target);

      const broken = await start(project, "unready");
      await project.exec("balancer", `gossipd wait -name ${broken.name}`);
      await expect(waitUntilServing(project, broken.name, "5s")).rejects.toThrow(
        "not passing its readiness checks",
      );
      await broken.stop();

      const next = await start(project, "v2");
      await waitUntilServing(project, next.name);
      expect(new Set(await old.stop())).toEqual(new Set(["0"]));
      await waitForResponse(target, "localhost", "v2");
      await expectNoLoss(traffic);
      await project.exec("balancer", `gossipd wait -name ${old.name} -status left`);
    },
  );

  test("the sidecar keeps its network when the application restarts", async () => {
    const project = await startBalancer();
    const { name, server } = await startWithSidecar(project, "v1");
    await waitUntilServing(project, name);
    await docker("restart", await server.container("app"));
    await waitUntilServing(project, name);
    await waitForResponse(await getTarget(project), "localhost", "v1");
  });

  test("a restart of a sidecar's whole project loses no request", async () => {
    const project = await startBalancer();
    const other = await startWithSidecar(project, "v1");
    const { name, server } = await startWithSidecar(project, "v2");
    await waitUntilServing(project, other.name);
    await waitUntilServing(project, name);
    const target = await getTarget(project);
    const traffic = startTraffic(target);
    await waitForResponse(target, "localhost", "v2");

    await server.compose("restart");
    await waitUntilServing(project, name);
    await waitForResponse(target, "localhost", "v2");
    await expectNoLoss(traffic);
  });

  test("HAProxy loses no request while the balancer's agent restarts", async () => {
    const project = await startBalancer();
    const { name } = await startReplica(project, "v1");
    await waitUntilServing(project, name);
    const traffic = startTraffic(await getTarget(project));
    await project.exec("balancer", "gossipd leave");
    await waitUntilServing(project, name);
    await expectNoLoss(traffic);
  });

  test("the README's commands start a site that responds", async () => {
    const parent = createTempDir();
    const directory = join(parent, stack);
    cpSync(resolvePath(`../../docker/${stack}`), directory, { recursive: true });
    const project = new ComposeProject({ stack, directory, file: null });
    onTestFinished(async () => {
      await project.down();
      removeTempDir(parent);
    });
    expect(await project.runReadmeBlock("up -d --build")).toContain("Hello from");
  });
});
