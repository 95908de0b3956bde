// Stops containers that have the README's recipe and no stop setting, behind the tutorial's balancer.
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { buildImage } from "./image/hosts.ts";
import { TestContainer } from "./run/container.ts";
import { buildTimeout, docker } from "./support/engine.ts";
import { requireMemoryController } from "./support/resource-limits.ts";
import { ensureImage } from "./support/setup.ts";
import { buildBalancerImage, readDockerfile } from "./tutorial/images.ts";

const buildContext = fileURLToPath(new URL(".", import.meta.url));
const network = "gossipd-test-stops";
const webImage = `${network}-web`;
const nginxImage = `${network}-nginx`;
const balancerImage = `${network}-balancer`;
const recipe = readDockerfile("README.md");

beforeAll(async () => {
  await buildBalancerImage(balancerImage);
  const lines = ["FROM node:26-bookworm-slim", "COPY stops/server.js .", recipe];
  await buildImage(webImage, lines, buildContext);
  await docker("network", "rm", network).catch(() => {});
  await docker("network", "create", network);
});

afterAll(async () => {
  await docker("network", "rm", network);
  await docker("rmi", "--no-prune", webImage, nginxImage, balancerImage).catch(() => {});
});

test("a request of 14 s and a clean-up of 12 s survive a stop, and a repeated SIGTERM", async () => {
  const balancer = await start("balancer", balancerImage);
  const web1 = await start("web1", webImage, ["--env=CLEAN_UP_SECONDS=12"]);
  await start("web2", webImage);
  const { load, host } = await startTraffic(balancer);
  const response = await startRequest(`http://${host}:8000/14`, "web1");

  const stopped = web1.stop();
  await web1.waitForLog("stopping on SIGTERM");
  await web1.signal("TERM");

  expect(await response.text()).toBe("done");
  expect((await stopped).status).toBe(0);
  expect(await web1.logs()).toContain("cleaned up");
  expect(await balancer.statuses()).toMatchObject({ web1: "left" });
  expect((await load.stop()).lost).toEqual([]);
});

test("an application whose STOPSIGNAL is SIGINT gets that signal", async () => {
  const web = await start("web1", webImage, ["--stop-signal=INT"]);
  await web.waitForLog("application is ready");
  expect((await web.stop()).status).toBe(0);
  expect(await web.logs()).toContain("stopping on SIGINT");
});

test("the STOPSIGNAL of the nginx image starts a drain", { timeout: buildTimeout }, async () => {
  await ensureImage("nginx:stable");
  const lines = [
    "FROM nginx:stable",
    "COPY base-images/default.conf.template /etc/nginx/templates/",
    recipe,
    "ENV GOSSIPD_CHECK_HTTP=8080/",
    'CMD ["/docker-entrypoint.sh", "nginx", "-g", "daemon off;"]',
  ];
  await buildImage(nginxImage, lines, buildContext);
  const balancer = await start("balancer", balancerImage);
  const web1 = await start("web1", nginxImage);
  await start("web2", nginxImage);
  const { load } = await startTraffic(balancer);

  expect((await web1.stop()).status).toBe(0);

  await load.waitForRequests(50);
  expect((await load.stop()).lost).toEqual([]);
  expect(await web1.logs()).toContain("clean=true drain=confirmed application=exited");
});

test("under a memory limit, the application's processes get a higher OOM score than the agent", async (context) => {
  await requireMemoryController(context);
  const web = await start("web1", webImage, ["--memory=512m", "--cap-drop=ALL"]);
  await web.waitForLog("application is ready");
  const score = await web.exec(
    "read -r agent _ </proc/1/task/1/children || :; cat /proc/$agent/oom_score_adj",
  );
  expect(score).toBe(await web.exec("cat /proc/1/oom_score_adj"));
  const logged = Array.from((await web.logs()).matchAll(/^OOM score (.*)/gm), ([, text]) =>
    Number(text),
  );
  expect(logged.map((value) => value > Number(score))).toEqual([true, true]);
});

async function start(
  name: string,
  image: string,
  flags: readonly string[] = [],
): Promise<TestContainer> {
  const container = await TestContainer.start({
    name,
    image,
    network,
    flags: ["--network-alias", name, ...flags],
  });
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write((await container.logs()).slice(-4_000));
    await container.remove();
  });
  return container;
}

/** Resolves when `web1` is serving its share of the requests. */
async function startTraffic(balancer: TestContainer) {
  await balancer.exec("gossipd wait -members 2 -tag role=web -serving");
  const host = await balancer.address();
  const load = startLoad({ target: { host, port: 8000 }, rate: 20, clients: { fresh: 2 } });
  await timeUntil("web1 serves", () => load.responseCount("web1") > 5);
  return { load, host };
}

/** Repeats a request until `server` gets it. The response's body is still outstanding. */
async function startRequest(url: string, server: string): Promise<Response> {
  let response: Response | undefined;
  await timeUntil(`${server} has the request`, async () => {
    await response?.body?.cancel();
    response = await fetch(url);
    return response.headers.get("x-served-by") === server;
  });
  return response as Response;
}
