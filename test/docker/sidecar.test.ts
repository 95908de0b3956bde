import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { startLoad } from "../traffic/harness/start-load.ts";
import { waitForResponse } from "../traffic/support/request-host.ts";
import { ComposeProject } from "./support/project.ts";
import { ensureImage } from "./support/setup.ts";

const project = new ComposeProject({ stack: "sidecar" });

beforeAll(async () => {
  await ensureImage("haproxy:lts");
  await project.up();
});

afterAll(() => project.down());

afterEach(async ({ task }) => {
  if (task.result?.state === "fail") process.stderr.write(await project.logs(20));
});

/** Waits until HAProxy has exactly `count` servers and each has responded with its container ID. */
async function waitForServers(count: number) {
  const wait = `gossipd wait -members ${count} -tag role=web -tag state=ready -lb-applied`;
  await project.exec("agent", wait);
  const target = { host: await project.address(await project.container("haproxy")), port: 80 };
  const containers = await project.containers("web");
  expect(containers).toHaveLength(count);
  for (const id of containers) await waitForResponse(target, "localhost", id);
  return target;
}

test("adds and drains servers, and survives a restart of the agent, without losing a request", async () => {
  const target = await waitForServers(1);
  const load = startLoad({ target, clients: { fresh: 2, kept: 2, post: 2 }, rate: 50 });
  await project.compose("up", "-d", "--scale", "web=3", "web");
  await waitForServers(3);
  await project.compose("up", "-d", "--scale", "web=2", "web");
  await waitForServers(2);
  await project.compose("restart", "agent");
  await waitForServers(2);
  await load.waitForRequests(20);
  expect((await load.stop()).losses).toEqual({});
});

test("continues to manage HAProxy after its container restarts", async () => {
  await project.compose("restart", "haproxy");
  await project.compose("up", "-d", "--scale", "web=3", "web");
  await waitForServers(3);
});
