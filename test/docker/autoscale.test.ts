import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, afterEach, beforeEach, expect, test } from "vitest";
import { defaultWaitTimeout, timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import type { LoadGenerator } from "../traffic/support/load-client.ts";
import { AutoscaleStack } from "./autoscale/stack.ts";
import { docker } from "./support/engine.ts";
import { expectRecovered } from "./support/losses.ts";
import { requireMemoryController } from "./support/resource-limits.ts";
import { recordResult } from "./support/results.ts";

const stack = new AutoscaleStack();
const { project } = stack;

/** At the sample's threshold of 8 requests in flight per server, 25 to 32 need four servers. */
const highLoad = 30;
const lowLoad = 4;

/** A failed test can leave the pool at any size, so the next one gets a new stack. */
let needsNewStack = true;

beforeEach(async () => {
  if (!needsNewStack) return;
  await project.up();
  await stack.resolveAddresses();
  await stack.waitUntilReady(2);
  // The controller can report the servers as ready before the balancer has ended its warm-up.
  await project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving");
  needsNewStack = false;
});

afterEach(async ({ task }) => {
  if (task.result?.state !== "fail") return;
  needsNewStack = true;
  process.stderr.write(`${await project.logs()}\n${JSON.stringify(await stack.events())}\n`);
});

afterAll(async () => await project.down());

/**
 * Starts clients that each send one request at a time, so at most `count` requests are in flight on
 * any machine. At a fixed rate, that number would rise with the latency, and so would the pool's size.
 */
function startClients(count: number): LoadGenerator {
  return startLoad({
    target: stack.service,
    clients: { fresh: count / 2, kept: count / 2 },
    // HAProxy would keep counting a request that its client has abandoned.
    requestTimeout: defaultWaitTimeout,
  });
}

test("the controller API reports pools and servers, and the published ports respond", async () => {
  expect(await stack.getJson("/")).toMatchObject({ services: [{ name: "web", target: 2 }] });
  expect(await stack.getJson("/status")).toMatchObject({
    ok: true,
    belowMinimum: [],
    loadUnknown: [],
  });
  expect(await stack.getJson("/services")).toMatchObject([{ name: "web", servers: { ready: 2 } }]);
  expect(await stack.getJson("/servers")).toMatchObject([
    { name: "web-1", phase: "ready" },
    { name: "web-2", phase: "ready" },
  ]);
  const notFound = await fetch(`${stack.api}/services/nothing/stats`);
  expect(notFound.status).toBe(404);
  expect((await fetch(`${stack.api}/services`, { method: "POST" })).status).toBe(405);
  for (const port of [8000, 8088, 8406]) {
    expect((await fetch(`http://127.0.0.1:${port}/`)).status).toBe(200);
  }
});

test("scales up under load without losing requests", async () => {
  const load = startClients(highLoad);
  const startedAt = performance.now();
  await stack.waitUntilReady(4);
  const millis = performance.now() - startedAt;
  const added = ["web-3", "web-4"];
  await timeUntil("the new servers respond", () =>
    added.every((name) => load.responseCount(name) > 0),
  );
  const { lost, total } = await load.stop();
  recordResult({
    stack: "autoscale",
    scenario: `Load rises to ${highLoad} concurrent requests`,
    measured: "until 2 servers have become 4",
    millis,
    requests: { lost: lost.length, total },
  });
  expect(lost).toEqual([]);
});

test("replaces a killed container and reuses its name", async () => {
  const load = startClients(highLoad);
  await stack.waitUntilReady(4);
  await load.waitForRequests(150);
  const [victim = ""] = await stack.containers("web-2");
  const startedAt = performance.now();
  await docker("kill", victim);
  const killedAt = performance.now();
  await timeUntil("the replacement serves", async () => {
    const [now] = await stack.containers("web-2");
    return (
      now !== undefined && now !== victim && load.firstResponseAt("web-2", killedAt) !== undefined
    );
  });
  const millis = (load.firstResponseAt("web-2", killedAt) ?? startedAt) - startedAt;
  const { lost, total } = await expectRecovered(load);
  recordResult({
    stack: "autoscale",
    scenario: "Web container killed",
    measured: "until its replacement serves",
    millis,
    targetMillis: 20_000,
    requests: { lost: lost.length, total },
  });
  // Until the failure is detected, requests on open connections to the container hang. They all fail when
  // its sessions are closed, so a client loses one request at most.
  expect(lost.length).toBeLessThanOrEqual(highLoad);
  expect(
    (await stack.events()).some(({ kind, text }) => kind === "ended" && text.includes("137")),
  ).toBe(true);
});

test("the pool keeps serving while the controller is down, and the restarted controller adopts its containers", async () => {
  const load = startClients(highLoad);
  await stack.waitUntilReady(4);
  const before = await stack.containers();
  const controller = await project.container("controller");
  const startedAt = performance.now();
  await docker("kill", controller);
  try {
    // The length of the outage is an input of this test, and no assertion depends on it.
    await sleep(4_000);
    await load.waitForRequests(150);
    expect(await stack.containers()).toEqual(before);
  } finally {
    await docker("start", controller);
    await stack.resolveAddresses();
  }
  await stack.waitUntilReady(4);
  const millis = performance.now() - startedAt;
  await load.waitForRequests(150);
  expect(await stack.containers()).toEqual(before);
  const { lost, total } = await load.stop();
  recordResult({
    stack: "autoscale",
    scenario: "Controller killed, restarted after 4 s",
    measured: "until it has adopted the pool",
    millis,
    requests: { lost: lost.length, total },
  });
  expect(lost).toEqual([]);
  const kinds = (await stack.events()).map(({ kind, text }) => `${kind} ${text}`);
  expect(kinds).toContain("started adopted 4 running containers");
  expect(kinds.filter((kind) => /^st(?:art|op) /.test(kind))).toEqual([]);
});

test("scales down by draining and then stopping servers, without losing requests", async () => {
  const peak = startClients(highLoad);
  await stack.waitUntilReady(4);
  await peak.stop();
  const load = startClients(lowLoad);
  const startedAt = performance.now();
  await timeUntil("two containers remain", async () => (await stack.containers()).length === 2, {
    interval: 250,
  });
  const millis = performance.now() - startedAt;
  await stack.waitUntilReady(2);
  const { lost, total } = await load.stop();
  recordResult({
    stack: "autoscale",
    scenario: `Load falls to ${lowLoad} concurrent requests`,
    measured: "until 4 servers have become 2",
    millis,
    requests: { lost: lost.length, total },
  });
  expect(lost).toEqual([]);
});

test("Prometheus scrapes all targets and every dashboard query returns data", async () => {
  const dashboard = new URL("../../docker/autoscale/dashboard.json", import.meta.url);
  const { panels } = JSON.parse(readFileSync(dashboard, "utf8")) as {
    panels: { title: string; targets: { expr: string }[] }[];
  };
  // The controller, the balancer's HAProxy, and the agents of all four members.
  await timeUntil(
    "all targets are up",
    async () => {
      const up = await stack.queryPrometheus("up == 1");
      return up.length === 6 && (await stack.queryPrometheus("up == 0")).length === 0;
    },
    { interval: 500 },
  );
  // On a new stack, a rate has no value until the second scrape.
  const findEmptyQueries = async (): Promise<string[]> => {
    const empty: string[] = [];
    for (const { title, targets } of panels) {
      for (const { expr } of targets) {
        const values = await stack.queryPrometheus(expr.replaceAll("$service", "web"));
        if (values.length === 0) empty.push(`${title}: ${expr}`);
      }
    }
    return empty;
  };
  await expect.poll(findEmptyQueries, { interval: 500 }).toEqual([]);
  expect(await stack.queryPrometheus("gossipd_balancer_in_step")).toEqual(["1"]);
});

test("the control plane uses less than 150 MB", async (context) => {
  await requireMemoryController(context);
  const used = await stack.memoryUsage(["controller", "balancer", "prometheus"]);
  const totalMegabytes = Object.values(used).reduce((sum, megabytes) => sum + megabytes, 0);
  const breakdown = Object.entries(used).map(
    ([name, megabytes]) => `${name} ${Math.round(megabytes)}`,
  );
  recordResult({
    stack: "autoscale",
    scenario: "Control plane memory",
    measured: `${Math.round(totalMegabytes)} MB (${breakdown.join(", ")})`,
  });
  expect(totalMegabytes).toBeLessThan(150);
});
