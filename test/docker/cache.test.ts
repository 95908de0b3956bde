import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../support/harness/waiting.ts";
import { LoadGenerator } from "../traffic/support/load-client.ts";
import { diagnose, extractRemedyCommands, formatFinding } from "./support/doctor.ts";
import { docker } from "./support/engine.ts";
import { expectRecovered } from "./support/losses.ts";
import { ComposeProject } from "./support/project.ts";
import { countRequests, recordResult } from "./support/results.ts";

const project = new ComposeProject({ stack: "cache" });
const nodes = ["cache1", "cache2", "cache3", "cache4"];

/** The finding and remedy that doctor must report for each misconfigured node. */
const expectedFindings: Readonly<Record<string, readonly string[]>> = {
  cache1: [
    "program /opt/cache/sbin/cache_server\nfile does not exist",
    "mkdir -p /opt/cache/sbin && cp /opt/cache/bin/cache_server /opt/cache/sbin/cache_server",
  ],
  cache2: [
    "--config /opt/cache/config/cache_config.yaml\nfile does not exist",
    "cp /opt/cache/config/node2.yaml /opt/cache/config/cache_config.yaml",
  ],
  cache3: [
    "--data-dir /var/lib/cache/node3/data\ndirectory does not exist",
    "mkdir -p /var/lib/cache/node3/data",
    "directory /var/lib/cache/node3/wal does not exist",
    "mkdir -p /var/lib/cache/node3/wal",
  ],
  cache4: [
    "listening on port 9084, but the readiness check -check-tcp 127.0.0.1:8084 and the member's tag port=8084",
    'line 3 of /opt/cache/config/node4.yaml contains "listen_port: 9084"',
    "sed -i '3s/9084/8084/' /opt/cache/config/node4.yaml",
  ],
};

let host = "";

beforeAll(async () => {
  await project.up();
  host = await project.address(await project.container("balancer"));
  await timeUntil("all nodes have joined and are starting", async () => {
    // The balancer's agent may not accept RPC connections yet.
    const states = await readStates().catch(() => []);
    return states.join() === "starting,starting,starting,starting";
  });
});

afterAll(async () => {
  await project.down();
});

afterEach(async ({ task }) => {
  if (task.result?.state === "fail") process.stderr.write(await project.logs(20));
});

/** Returns the `state` tag of each alive node, as seen by the balancer. */
async function readStates(): Promise<readonly string[]> {
  const command = "gossipd members -status alive -tag role=cache -format json";
  const { members } = JSON.parse(await project.exec("balancer", command)) as {
    readonly members: readonly { readonly tags: Readonly<Record<string, string>> }[] | null;
  };
  return (members ?? []).map(({ tags }) => tags.state ?? "");
}

async function isReady(): Promise<boolean> {
  return (await readStates()).join() === "ready,ready,ready,ready";
}

function get(path = "/"): Promise<Response> {
  return fetch(`http://${host}:8080${path}`, { headers: { connection: "close" } });
}

/** Returns the response status, or 0 if the connection broke, for example because the node died. */
async function fetchStatus(): Promise<number> {
  const response = await get().catch(() => undefined);
  await response?.text();
  return response?.status ?? 0;
}

/** Returns the Compose service that serves `/`. */
async function findServingNode(): Promise<string> {
  const node = (await get()).headers.get("x-served-by") ?? "";
  return node.replace("node", "cache");
}

/** Returns the PID of a node's cache server, or an empty string if it is not running. */
async function findProgramPid(service: string): Promise<string> {
  const matchProcess = "tr '\\0' ' ' < $p/cmdline | grep -q '^node /opt/cache' && basename $p";
  return (
    await project.exec(service, `for p in /proc/[0-9]*; do ${matchProcess}; done; true`)
  ).trim();
}

const clients = { fresh: 4, kept: 4 };

/** Sends requests until the load is stopped or the test ends. */
function startLoad(): LoadGenerator {
  const requests = LoadGenerator.start({ target: { host, port: 8080 }, clients, rate: 100 });
  onTestFinished(async () => void (await requests.stop()));
  return requests;
}

test("responds with 503 and a hint to run doctor while no node is ready", async () => {
  for (const response of [await get(), await fetch("http://127.0.0.1:8090/")]) {
    expect(response.status).toBe(503);
    expect(response.headers.get("retry-after")).toBe("1");
    expect(await response.text()).toContain("docker compose exec balancer gossipd doctor");
  }
});

test("doctor on the balancer host reports each node's problem and a suggested fix", async () => {
  await timeUntil("the node with the wrong port listens", async () =>
    (await diagnose(project, "cache4")).failures.some((failure) => /9084/.test(failure.found)),
  );
  const startedAt = performance.now();
  const { exitCode, failures } = await diagnose(project, "balancer");
  const millis = performance.now() - startedAt;
  expect(exitCode).toBe(1);
  const report = failures.map(formatFinding).join("\n\n");
  for (const [service, phrases] of Object.entries(expectedFindings)) {
    for (const phrase of phrases) {
      const prefix =
        phrase.startsWith("mkdir") || /^(cp|sed) /.test(phrase) ? `on ${service}: ` : "";
      expect(report).toContain(`${prefix}${phrase}`);
    }
  }
  expect(report).toContain("HAProxy returns 503");
  // The balancer has verdicts only once its warm-up has ended.
  expect(report).toMatch(/no member is (serving: cache1 is pending|ready: cache1 \(unready\))/);
  recordResult({
    stack: "cache",
    scenario: "All four nodes misconfigured",
    measured: "run time of `doctor`",
    millis,
  });
});

test.for(nodes)("doctor on %s reports that node's problem and a suggested fix", async (service) => {
  const { exitCode, failures } = await diagnose(project, service);
  expect(exitCode).toBe(1);
  const report = failures.map(formatFinding).join("\n\n");
  for (const phrase of expectedFindings[service] ?? []) expect(report).toContain(phrase);
});

test("the Compose stack recovers after the fixes that doctor suggests are applied", async () => {
  const { failures } = await diagnose(project, "balancer");
  const commands = extractRemedyCommands(failures);
  expect(new Set(commands.map(({ service }) => service))).toEqual(new Set(nodes));
  const startedAt = performance.now();
  for (const { command, service } of commands) await project.exec(service, command);
  await timeUntil("a request succeeds", async () => (await fetchStatus()) === 200, {
    interval: 100,
  });
  await timeUntil("all nodes are ready", isReady, { interval: 250 });
  const millis = performance.now() - startedAt;
  recordResult({
    stack: "cache",
    scenario: "Suggested fixes applied",
    measured: "until all nodes are ready",
    millis,
  });
  await timeUntil("doctor reports no failure", async () => {
    return (await diagnose(project, "balancer")).exitCode === 0;
  });
});

test("routes each key to a stable node and spreads keys across all nodes", async () => {
  const owners = new Map<string, string>();
  for (let key = 0; key < 40; key += 1) {
    const url = `http://${host}:8080/key/${key}`;
    const put = await fetch(url, { method: "PUT", body: `value ${key}` });
    expect(put.status).toBe(201);
    owners.set(`/key/${key}`, put.headers.get("x-served-by") ?? "");
  }
  expect([...new Set(owners.values())].sort()).toEqual(["node1", "node2", "node3", "node4"]);
  for (const [path, owner] of owners) {
    const response = await get(path);
    expect([response.headers.get("x-served-by"), await response.text()]).toEqual([
      owner,
      `value ${path.slice(5)}`,
    ]);
  }
});

test("a node keeps its configuration fixes and data across a restart, and no request is lost", async () => {
  const service = await findServingNode();
  const container = await project.container(service);
  const body = await (await get()).text();
  const requests = startLoad();
  await requests.waitForRequests(100);
  const startedAt = performance.now();
  await docker("restart", container);
  await timeUntil("the node is ready again", isReady);
  const millis = performance.now() - startedAt;
  await requests.waitForRequests(100);
  const report = await requests.stop();
  expect(report.losses).toEqual({});
  const nodeUrl = `http://${await project.address(container)}:${service.replace("cache", "808")}/`;
  expect(await (await fetch(nodeUrl)).text()).toBe(body);
  recordResult({
    stack: "cache",
    scenario: "Node restarted",
    measured: "until it is ready",
    millis,
    requests: countRequests(report),
  });
});

test("restarts a killed cache server", async () => {
  const service = await findServingNode();
  const requests = startLoad();
  await requests.waitForRequests(100);
  const startedAt = performance.now();
  const before = await findProgramPid(service);
  await project.exec(service, `kill -9 ${before}`);
  await timeUntil("the cache server has restarted", async () => {
    const now = await findProgramPid(service);
    return now !== "" && now !== before;
  });
  await timeUntil("all nodes are ready again", isReady);
  const millis = performance.now() - startedAt;
  const report = await expectRecovered(requests);
  // Only requests in flight may be lost, and a client has one at a time.
  expect(report.lost.length).toBeLessThanOrEqual(clients.fresh + clients.kept);
  recordResult({
    stack: "cache",
    scenario: "Cache server killed",
    measured: "until it is ready",
    millis,
    requests: countRequests(report),
  });
});

test("doctor names every killed node, and the nodes serve requests again once restarted", async () => {
  const containers = await Promise.all(nodes.map((service) => project.container(service)));
  const startedAt = performance.now();
  await docker("kill", ...containers);
  await timeUntil("HAProxy returns 503", async () => (await fetchStatus()) === 503, {
    interval: 50,
  });
  const millis = performance.now() - startedAt;
  await timeUntil("the balancer sees no alive node", async () => (await readStates()).length === 0);
  const report = (await diagnose(project, "balancer")).failures.map(formatFinding).join("\n\n");
  for (const service of nodes) expect(report).toContain(`${service} (failed)`);
  expect(report).toContain("restart them, for example with docker start");
  await docker("start", ...containers);
  await timeUntil("all nodes are ready", isReady, { interval: 250 });
  await timeUntil("a request succeeds", async () => (await fetchStatus()) === 200, {
    interval: 100,
  });
  recordResult({
    stack: "cache",
    scenario: "All nodes killed",
    measured: "until HAProxy returns 503",
    millis,
  });
});
