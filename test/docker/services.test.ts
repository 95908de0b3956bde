import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { startLoad } from "../traffic/harness/start-load.ts";
import { requestHost, waitForResponse } from "../traffic/support/request-host.ts";
import { ComposeProject } from "./support/project.ts";

const project = new ComposeProject({ stack: "services" });

beforeAll(() => project.up("balancer", "api"));

afterAll(() => project.down());

afterEach(async ({ task }) => {
  if (task.result?.state === "fail") process.stderr.write(await project.logs(20));
});

test("routes a service that starts and stops, without losing requests to another service", async () => {
  const target = { host: await project.address(await project.container("balancer")), port: 80 };
  // Each server responds with its host name, which is the ID of its container.
  await waitForResponse(target, "api.localhost", await project.container("api"));
  expect(await requestHost({ host: "127.0.0.1", port: 8091 }, "shop.localhost")).toBe("status 404");
  const clients = { fresh: 2, kept: 2, post: 2 };
  const load = startLoad({ target, virtualHost: "api.localhost", clients, rate: 50 });

  await project.compose("up", "-d", "--scale", "shop=2", "shop");
  const [first = "", second = ""] = await project.containers("shop");
  await waitForResponse(target, "shop.localhost", first);
  await waitForResponse(target, "www.localhost", second);

  await project.compose("stop", "shop");
  await waitForResponse(target, "shop.localhost", "status 503");
  await load.waitForRequests(20);
  expect((await load.stop()).losses).toEqual({});
});
