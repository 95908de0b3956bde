// Runs the README's web image behind the nginx image of the handlers guide, under Compose.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { readDocPage, readHereDocument } from "../support/docs/doc-pages.ts";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { buildImage } from "./image/hosts.ts";
import { docker } from "./support/engine.ts";
import { ComposeProject } from "./support/project.ts";
import { ensureImage } from "./support/setup.ts";
import { buildWebImage, readDockerfile } from "./tutorial/images.ts";

const guide = "docs/guides/handlers.md";
const webImage = "gossipd-test-nginx-web";
const balancerImage = "gossipd-test-nginx-balancer";

beforeAll(async () => {
  await ensureImage("nginx:stable");
  await buildWebImage(webImage);
  await buildNginxImage();
});

afterAll(async () => {
  await docker("rmi", "--no-prune", webImage, balancerImage);
});

test("nginx in a container adds the servers, loses no request on docker stop, and stops cleanly", async () => {
  const project = new ComposeProject({
    stack: "nginx",
    directory: fileURLToPath(new URL("tutorial", import.meta.url)),
    file: "docker-compose.replicas.yml",
    env: { BALANCER_IMAGE: balancerImage, WEB_IMAGE: webImage },
  });
  onTestFinished(() => project.down());
  await project.up("--scale", "web=2");
  await project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving");
  const balancer = await project.container("balancer");
  const target = { host: await project.address(balancer), port: 8000 };
  // Before nginx 1.27.4, a reload closes idle connections, so each request has a new one.
  const load = startLoad({ target, rate: 100, clients: { fresh: 4 } });
  await load.waitForRequests(100);

  const [stopped] = await project.containers("web");
  await docker("stop", stopped);
  await load.waitForRequests(100);

  expect((await load.stop()).lost).toEqual([]);
  const servers = await project.exec("balancer", "cat /etc/nginx/conf.d/web.servers");
  expect(servers.trim().split("\n")).toHaveLength(1);
  await docker("stop", balancer);
  const logs = await project.logs();
  expect(logs).toContain("clean=true drain=confirmed");
  expect(await docker("inspect", "--format", "{{.State.ExitCode}}", balancer), logs).toBe("0");
});

async function buildNginxImage(): Promise<void> {
  const site = readHereDocument(guide, "/etc/nginx/conf.d/web.conf");
  const files = {
    "web.conf": site.replace("listen 127.0.0.1:8000", "listen 8000"),
    "update-nginx.sh": readHereDocument(guide, "update-nginx.sh"),
    "reload-nginx.sh": readDocPage("handlers/reload-nginx.sh"),
  };
  const directory = createTempDir("nginx");
  try {
    for (const [name, text] of Object.entries(files))
      writeFileSync(join(directory, name), text, { mode: 0o755 });
    await buildImage(balancerImage, [readDockerfile(guide)], directory);
  } finally {
    removeTempDir(directory);
  }
}
