import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { runHealthCheck } from "../../../src/rotation/health-check.ts";
import type { HealthCheckTarget } from "../../../src/rotation/policy/decision.ts";
import { HealthChecker } from "../../../src/rotation/reconciler/health-checker.ts";
import { VirtualHost } from "../../support/lb/virtual-host.ts";

const probe = { path: undefined, timeout: 200, tries: 3 };

function localTarget(port: number, path?: string): HealthCheckTarget {
  return { ip: "127.0.0.1", port, probe: { ...probe, path } };
}

/** Creates a health checker that runs on virtual time. */
function createChecker(
  host: VirtualHost,
  check: (candidate: HealthCheckTarget) => Promise<boolean>,
  onChange = () => {},
): HealthChecker {
  return new HealthChecker({
    now: () => host.now(),
    timers: { at: (when, run) => host.after(when - host.now(), () => run(host.now())) },
    execute: (task, done) => {
      if (task.do === "probe")
        void check(...task.args).then((value) => done({ value: value ? "" : undefined }));
    },
    canCheck: () => true,
    onChange,
  });
}

/** Creates a health checker and records the checks that it runs. */
function setUp() {
  const host = new VirtualHost();
  const checkedIps: string[] = [];
  const healthyIps = new Set<string>();
  let changes = 0;
  const checker = createChecker(
    host,
    async ({ ip }) => {
      checkedIps.push(ip);
      return healthyIps.has(ip);
    },
    () => {
      changes += 1;
    },
  );
  return {
    host,
    asked: checkedIps,
    answering: healthyIps,
    prober: checker,
    changes: () => changes,
  };
}

const target: HealthCheckTarget = { ip: "10.0.0.1", port: 80, probe };

describe("HealthChecker", () => {
  test("reports a target as unknown until its first check completes, then calls onChange", async () => {
    const { host, answering: healthyIps, prober: checker, changes } = setUp();
    healthyIps.add("10.0.0.1");
    expect(checker.result(target)).toBe("unknown");
    checker.setTargets([target]);
    expect(checker.hasPendingChecks).toBe(true);
    await host.advance(1);
    expect(checker.result(target)).toBe("yes");
    expect(checker.hasPendingChecks).toBe(false);
    expect(changes()).toBe(1);
  });

  test("rechecks an unhealthy service with backoff until it is no longer watched", async () => {
    const { host, asked: checkedIps, answering: healthyIps, prober: checker, changes } = setUp();
    checker.setTargets([target]);
    await host.advance(1_000);
    expect(checkedIps).toHaveLength(3);
    healthyIps.add("10.0.0.1");
    await host.advance(1_000);
    expect(checker.result(target)).toBe("yes");
    expect(changes()).toBe(2);
    checker.setTargets([]);
    const { length } = checkedIps;
    await host.advance(60_000);
    expect(checkedIps).toHaveLength(length);
  });

  test("rechecks a service after 250 ms when it fails after a long healthy period", async () => {
    const { host, answering: healthyIps, prober: checker } = setUp();
    healthyIps.add("10.0.0.1");
    checker.setTargets([target]);
    await host.advance(10_000);
    healthyIps.clear();
    await host.advance(checker.nextCheckAt - host.now());
    expect(checker.result(target)).toBe("no");
    expect(checker.nextCheckAt - host.now()).toBe(250);
  });

  test("restarts the backoff when a healthy target is watched again", async () => {
    const { host, asked: checkedIps, answering: healthyIps, prober: checker } = setUp();
    healthyIps.add("10.0.0.1");
    checker.setTargets([target]);
    await host.advance(400);
    checker.setTargets([]);
    checkedIps.length = 0;
    checker.setTargets([target]);
    await host.advance(60);
    expect(checkedIps).toHaveLength(2);
  });

  test("does not reuse a stale result when a target is watched again", async () => {
    const { host, answering: healthyIps, prober: checker } = setUp();
    healthyIps.add("10.0.0.1");
    checker.setTargets([target]);
    await host.advance(1);
    checker.setTargets([]);
    await host.advance(600);
    healthyIps.clear();
    // A decision reads the results before it sets the targets.
    expect(checker.result(target)).toBe("unknown");
    checker.setTargets([target]);
    expect(checker.result(target)).toBe("unknown");
    await host.advance(1);
    expect(checker.result(target)).toBe("no");
  });

  test("reuses a recent health check result that arrived after monitoring of the target stopped", async () => {
    const host = new VirtualHost();
    let isHealthy = true;
    const checker = createChecker(host, () => host.sleep(10).then(() => isHealthy));
    checker.setTargets([target]);
    await host.advance(65);
    isHealthy = false;
    checker.setTargets([]);
    await host.advance(10);
    checker.setTargets([target]);
    expect(checker.result(target)).toBe("no");
  });

  test("does not start extra checks when the same targets are set again", async () => {
    const host = new VirtualHost();
    let checks = 0;
    const checker = createChecker(host, async () => {
      checks += 1;
      return true;
    });
    for (let repeat = 0; repeat < 3; repeat += 1) {
      checker.setTargets([target]);
      await host.advance(1);
    }
    expect(checks).toBe(1);
  });

  test("forgets a service ten seconds after the last check once it is no longer watched", async () => {
    const host = new VirtualHost();
    const checker = createChecker(host, async () => true);
    checker.setTargets([target]);
    await host.advance(0);
    const fingerprints = [];
    for (const delay of [0, 10_000, 1]) {
      await host.advance(delay);
      checker.setTargets([]);
      fingerprints.push(checker.fingerprint(target));
    }
    expect(fingerprints).toEqual(["", "", undefined]);
  });

  test("runs at most 50 checks concurrently and completes all of them", async () => {
    const host = new VirtualHost();
    let running = 0;
    let peak = 0;
    const slow = async (): Promise<boolean> => {
      running += 1;
      peak = Math.max(peak, running);
      await host.sleep(10);
      running -= 1;
      return true;
    };
    const checker = createChecker(host, slow);
    checker.setTargets(Array.from({ length: 200 }, (_, index) => ({ ...target, port: index + 1 })));
    await host.advance(100);
    expect(peak).toBe(50);
    expect(checker.hasPendingChecks).toBe(false);
  });
});

test("queued health checks for targets that are no longer monitored do not delay other checks", async () => {
  const host = new VirtualHost();
  const probeSlowly = () => host.sleep(10).then(() => true);
  const checker = createChecker(host, probeSlowly);
  const targets = Array.from({ length: 200 }, (_, index) => ({ ...target, port: index + 1 }));
  checker.setTargets(targets);
  const wanted = targets.slice(-20);
  checker.setTargets(wanted);
  await host.advance(100);
  expect(wanted.map((candidate) => checker.result(candidate))).toEqual(wanted.map(() => "yes"));
});

test("tracks different paths on the same service separately", async () => {
  const host = new VirtualHost();
  const probePath = async (candidate: HealthCheckTarget) => candidate.probe.path === "/well";
  const checker = createChecker(host, probePath);
  const [healthy, unhealthy] = [
    { ...target, probe: { ...probe, path: "/well" } },
    { ...target, probe: { ...probe, path: "/ill" } },
  ];
  checker.setTargets([healthy, unhealthy]);
  await host.advance(10);
  expect([checker.result(healthy), checker.result(unhealthy)]).toEqual(["yes", "no"]);
});

describe("runHealthCheck", () => {
  /** These tests use real sockets and timers, so the timeout must allow for a loaded machine. */
  function realTarget(port: number, path?: string): HealthCheckTarget {
    return { ...localTarget(port), probe: { ...probe, path, timeout: 60_000 } };
  }

  async function startService(status: number): Promise<number> {
    const server = createServer((_, response) => {
      response.statusCode = status;
      response.end();
    });
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    onTestFinished(() => {
      server.close();
    });
    return (server.address() as AddressInfo).port;
  }

  test.for([
    { path: undefined, status: 500, answers: true },
    { path: "/health", status: 200, answers: true },
    { path: "/health", status: 302, answers: true },
    { path: "/", status: 404, answers: true },
    { path: "/health", status: 503, answers: false },
  ])(
    "a health check of $path with status $status returns $answers",
    async ({ path, status, answers }) => {
      expect(
        (await runHealthCheck(realTarget(await startService(status), path))) !== undefined,
      ).toBe(answers);
    },
  );

  test("returns the HTTP status as the service fingerprint, and an empty fingerprint for TCP checks", async () => {
    expect(await runHealthCheck(realTarget(await startService(404), "/"))).toBe("404");
    expect(await runHealthCheck(realTarget(await startService(404)))).toBe("");
  });

  test.for<[string, (socket: Socket) => void, boolean]>([
    ["passes if the service greets first", (socket) => socket.write("220 ready\r\n"), true],
    [
      "passes if the service greets and closes the connection",
      (socket) => socket.end("-ERR max clients\r\n"),
      true,
    ],
    [
      "passes if the service responds in another protocol",
      (socket) => socket.once("data", () => socket.write("-ERR unknown command\r\n")),
      true,
    ],
    [
      "fails if the service closes the connection without a response",
      (socket) => socket.end(),
      false,
    ],
    ["fails if the service resets the connection", (socket) => socket.resetAndDestroy(), false],
  ])("an HTTP check %s", async ([, serve, passes]) => {
    // The check may close its connection with unread data, which resets it.
    const server = createTcpServer((socket) => serve(socket.on("error", () => {}).resume()));
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    onTestFinished(() => {
      server.close();
    });
    const { port } = server.address() as AddressInfo;
    expect(await runHealthCheck(realTarget(port, "/"))).toBe(passes ? "" : undefined);
  });

  test("an extended check repeats an attempt after an error response", async () => {
    const statuses = [503, 200];
    const server = createServer((_, response) => response.writeHead(statuses.shift()).end());
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void server.close());
    const extended = { expectedWithin: 0, connectTimeout: 60_000 };
    expect(await runHealthCheck({ ...realTarget(server.address().port, "/"), extended })).toBe(
      "200",
    );
  });

  test.for([
    [undefined, 3],
    [{ expectedWithin: 0 }, 1],
  ])("with extended %j, a silent service gets %d attempts", async ([extended, expected]) => {
    const server = createTcpServer((socket) => socket.on("error", () => {}).resume());
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void server.close());
    const onSocket = vi.fn();
    subscribe("net.client.socket", onSocket);
    onTestFinished(() => void unsubscribe("net.client.socket", onSocket));
    const silent = { ...localTarget(server.address().port, "/"), extended };
    expect(await runHealthCheck(silent)).toBeUndefined();
    expect(onSocket).toHaveBeenCalledTimes(expected);
  });

  test("starts concurrent checks in separate iterations of the event loop", async () => {
    const service = realTarget(await startService(200));
    let iteration = 0;
    let counter = setImmediate(function count() {
      iteration += 1;
      counter = setImmediate(count);
    });
    const startedIn = new Set<number>();
    const onSocket = () => startedIn.add(iteration);
    subscribe("net.client.socket", onSocket);
    onTestFinished(() => {
      clearImmediate(counter);
      unsubscribe("net.client.socket", onSocket);
    });
    await Promise.all(Array.from({ length: 10 }, () => runHealthCheck(service)));
    expect(startedIn.size).toBe(10);
  });

  test("fails when nothing listens on the port", async () => {
    expect(await runHealthCheck(realTarget(1))).toBeUndefined();
    expect(await runHealthCheck(realTarget(1, "/"))).toBeUndefined();
  });
});

test("allows a TLS handshake more than one round trip", async () => {
  // A server that demands a client certificate passes the check with this alert.
  const handshakeFailure = Buffer.from("15030300020228", "hex");
  const server = createTcpServer((socket) => {
    socket.on("error", () => {}).resume();
    setTimeout(() => socket.end(handshakeFailure), 1_300);
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const distant = {
    ...localTarget((server.address() as AddressInfo).port),
    probe: { ...probe, path: "/", hasDefaultTimeout: true },
    getRoundTripTime: () => 1_000,
  };
  const transport = { tls: { name: undefined }, proxyHeader: undefined };
  expect(await runHealthCheck(distant, transport)).toBe("");
});
