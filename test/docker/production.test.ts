// Runs the complete site of the production checklist, and replaces its servers under traffic.
import { expect, onTestFinished, test } from "vitest";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.js";
import { defaultWaitTimeout, timeUntil } from "../support/harness/waiting.js";
import { ContainerLog } from "./production/container-log.js";
import {
  deployCommands,
  siteAddress,
  startCommands,
  writeRelease,
  writeSite,
} from "./production/site.js";
import { SiteTraffic } from "./production/traffic.js";
import { buildTimeout } from "./support/engine.js";
import { ComposeProject } from "./support/project.js";
import { requireCpuController, requireMemoryController } from "./support/resource-limits.js";

test("a deploy during 30 s requests loses none, and every 10 s shutdown finishes", {
  timeout: 2 * buildTimeout,
}, async (context) => {
  await requireCpuController(context);
  await requireMemoryController(context);
  // npm forwards a signal to its child, which is the server only if the shell has replaced itself.
  // The first release covers that case, and the second the other.
  const project = await startSite("exec node server.js");
  const oldLogs = await followServers(project);
  const traffic = new SiteTraffic({
    target: siteAddress,
    longPath: "/export",
    requestTimeout: 30_000 + defaultWaitTimeout,
  });
  onTestFinished(async () => void (await traffic.stop()));
  await timeUntil("every server has a long request", () =>
    oldLogs.every(({ text }) => text.includes("export started")),
  );
  // The readiness check must use the path that stores no session.
  for (const { text } of oldLogs) expect(text).toContain("first request: /health\n");
  writeRelease(project.directory, "node server.js");
  await project.runCommands(deployCommands);

  const { short, long } = await traffic.stop();
  expect.soft(short.lost, `lost of ${short.total} short requests`).toEqual([]);
  expect.soft(long.lost, `lost of ${long.total} long requests`).toEqual([]);
  for (const { ended } of oldLogs) {
    expect
      .soft(await ended)
      .toMatch(/waiting for load balancers.*export finished.*finished draining/s);
    expectGracefulStop(await ended);
  }

  const newLogs = await followServers(project);
  await project.compose("stop", "web");
  for (const { ended } of newLogs) expectGracefulStop(await ended);
  await project.exec("balancer", "gossipd wait -members 4 -status left");
});

/** Starts a site that is removed after the test. */
async function startSite(startScript: string): Promise<ComposeProject> {
  const directory = createTempDir("production");
  writeSite(directory);
  writeRelease(directory, startScript);
  const project = new ComposeProject({ stack: "production-", directory, file: "compose.yaml" });
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write(await project.logs(20));
    await project.down();
    removeTempDir(directory);
  });
  await project.down();
  // An uncached build can take longer than a block of commands may.
  await project.compose("build", "--quiet");
  await project.runCommands(startCommands);
  return project;
}

async function followServers(project: ComposeProject): Promise<ContainerLog[]> {
  const containers = await project.containers("web");
  expect(containers).toHaveLength(2);
  return containers.map((container) => new ContainerLog(container));
}

/** The agent logs its leave only if the grace period has not ended before. */
function expectGracefulStop(log: string): void {
  expect.soft(log).toMatch(/shutdown started.*shutdown finished.*requesting graceful leave/s);
}
