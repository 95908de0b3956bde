// Follows "Resource limits" in the containers guide, with a pre-fork server behind the tutorial's balancer.
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { readCodeBlocks } from "../support/docs/doc-pages.ts";
import { readReservedMebibytes } from "../support/docs/reserved-memory.ts";
import { defaultWaitTimeout, timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { buildImage } from "./image/hosts.ts";
import { TestContainer } from "./run/container.ts";
import { docker, gossipdImage } from "./support/engine.ts";
import { requireCpuController, requireMemoryController } from "./support/resource-limits.ts";
import { buildBalancerImage, readDockerfile } from "./tutorial/images.ts";

const buildContext = fileURLToPath(new URL("resource-limits", import.meta.url));
const network = "gossipd-test-limits";
const webImage = `${network}-web`;
const balancerImage = `${network}-balancer`;

const memoryWarning = "memory limit is too low for the agent";
const reservedMebibytes = readReservedMebibytes();

const [entrypoint = ""] = readCodeBlocks("docs/guides/containers.md", "dockerfile").filter(
  (block) => block.startsWith("ENTRYPOINT"),
);

beforeAll(async () => {
  await buildBalancerImage(balancerImage);
  await docker("network", "rm", network).catch(() => {});
  await docker("network", "create", network);
});

afterAll(async () => {
  await docker("network", "rm", network);
  await docker("rmi", "--no-prune", webImage, balancerImage).catch(() => {});
});

describe("with nice", () => {
  beforeAll(async () => {
    const dockerfile = [
      "FROM debian:bookworm-slim",
      readDockerfile("README.md"),
      entrypoint,
      "COPY server.pl /",
      "USER nobody",
      "ENV GOSSIPD_STOP_SIGNAL=USR1",
      // The results must not depend on the machine's speed.
      "ENV GOSSIPD_CHECK_TIMEOUT=50s GOSSIPD_DRAIN_TIMEOUT=50s GOSSIPD_STOP_TIMEOUT=50s",
      'CMD ["/usr/bin/perl", "/server.pl"]',
    ];
    await buildImage(webImage, dockerfile, buildContext);
  });

  test("only the application gets the lowest priority, and without a memory limit no higher OOM score", async () => {
    const web = await start("web1", webImage);
    await web.exec("gossipd wait -tag state=ready");

    const processes = await listProcesses(web);
    const application = processes.filter(({ name }) => name === "perl");
    const agent = processes.find(({ parent }) => parent === "1");
    const init = processes.find(({ pid }) => pid === "1");
    const [, inheritedScore] = init?.settings.split(" ") ?? [];
    expect(new Set(application.map(({ settings }) => settings))).toEqual(
      new Set([`19 ${inheritedScore}`]),
    );
    expect(agent?.settings).toBe(init?.settings);
    expect(agent?.settings).not.toMatch(/^19 /);
    // No wrapper remains between the two, so forwarded signals reach the application.
    expect(application.map(({ parent }) => parent)).toContain(agent?.pid);
  });

  test("32 busy workers on a quarter of a core get their stop signal, and lose no request", async (context) => {
    await requireCpuController(context);
    const balancer = await start("balancer", balancerImage);
    const web1 = await start("web1", webImage, ["--cpus=0.25"]);
    await start("web2", webImage);
    await balancer.exec("gossipd wait -members 2 -tag role=web -serving");
    await occupyWorkers(web1, "/spin", 32);
    const load = startLoad({
      target: { host: await balancer.address(), port: 8000 },
      rate: 50,
      clients: { fresh: 4 },
      requestTimeout: defaultWaitTimeout,
    });
    await timeUntil("web1 serves", () => load.responseCount("web1") > 5);

    expect((await web1.stop()).status).toBe(0);
    await load.waitForRequests(100);
    expect((await load.stop()).lost).toEqual([]);
    expect(await web1.logs()).toContain("finished draining this member");
  });

  test("workers that exceed the memory limit are killed instead of the agent", async (context) => {
    await requireMemoryController(context);
    const limit = reservedMebibytes + 32;
    const web = await start("web1", webImage, limitMemory(limit));
    await web.exec("gossipd wait -tag state=ready");

    await occupyWorkers(web, "/grow", Math.ceil(limit / 16));
    await web.waitForLog("a worker was killed");

    expect((await web.stop()).status).toBe(0);
  });
});

test("the reserved memory holds an agent and a client command, without a warning", async (context) => {
  await requireMemoryController(context);
  const agent = await start("agent", gossipdImage, limitMemory(reservedMebibytes));
  await agent.exec("gossipd wait -settled");
  expect((await agent.stop()).status).toBe(0);
  expect(await agent.logs()).not.toContain(memoryWarning);
});

test("an agent with less than 64 MiB warns, and still starts", async (context) => {
  await requireMemoryController(context);
  const agent = await start("agent", gossipdImage, limitMemory(63));
  await agent.waitForLog("Log data will now stream in");
  expect((await agent.stop()).status).toBe(0);
  expect(await agent.logs()).toContain(memoryWarning);
});

/** Starts a container without capabilities, which is removed after the test. */
async function start(
  name: string,
  image: string,
  limits: readonly string[] = [],
): Promise<TestContainer> {
  const flags = ["--network-alias", name, "--cap-drop=ALL", ...limits];
  const container = await TestContainer.start({ name, image, network, flags });
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write((await container.logs()).slice(-4_000));
    await container.remove();
  });
  return container;
}

function limitMemory(mebibytes: number): readonly string[] {
  return [`--memory=${mebibytes}m`, `--memory-swap=${mebibytes}m`];
}

/** See server.pl for the paths. */
async function occupyWorkers(web: TestContainer, path: string, count: number): Promise<void> {
  const url = `http://${await web.address()}:8080${path}`;
  await Promise.all(Array.from({ length: count }, () => fetch(url)));
}

/** Lists a container's processes. `settings` has the nice value and the OOM score adjustment. */
async function listProcesses(container: TestContainer) {
  // A process can exit between the listing and the reads.
  const output = await container.exec(`
    for process in /proc/[0-9]*; do
      read -r stat <$process/stat && read -r score <$process/oom_score_adj && echo "$stat $score" || :
    done`);
  return Array.from(output.matchAll(/^(\d+) \((.*)\) (.*)$/gm), ([, pid, name, rest = ""]) => {
    // proc(5) lists the fields that follow the name.
    const fields = rest.split(" ");
    return { pid, name, parent: fields[1], settings: `${fields[16]} ${fields.at(-1)}` };
  });
}
