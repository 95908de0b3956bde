import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { HealthChecker } from "../../src/lb/machine/prober.js";
import type { HealthCheckTarget } from "../../src/lb/policy/decision.js";
import { runHealthCheck } from "../../src/lb/probe.js";
import { VirtualHost } from "./support/virtual-host.js";

const probe = { path: undefined, timeout: 200, tries: 3 };

function question(port: number, path?: string): HealthCheckTarget {
  return { ip: "127.0.0.1", port, probe: { ...probe, path } };
}

/** Creates a health checker that runs on virtual time. */
function proberOf(
  host: VirtualHost,
  ask: (question: HealthCheckTarget) => Promise<boolean>,
  onChange = () => {},
): HealthChecker {
  return new HealthChecker({
    now: () => host.now(),
    timers: { at: (when, run) => host.after(when - host.now(), () => run(host.now())) },
    execute: (task, done) => {
      if (task.do === "probe")
        void ask(...task.args).then((value) => done({ value: value ? "" : undefined }));
    },
    onChange,
  });
}

/** Creates a health checker and records the checks that it runs. */
function bench() {
  const host = new VirtualHost();
  const asked: string[] = [];
  const answering = new Set<string>();
  let changes = 0;
  const prober = proberOf(
    host,
    async ({ ip }) => {
      asked.push(ip);
      return answering.has(ip);
    },
    () => {
      changes += 1;
    },
  );
  return { host, asked, answering, prober, changes: () => changes };
}

const one: HealthCheckTarget = { ip: "10.0.0.1", port: 80, probe };

describe("HealthChecker", () => {
  test("reports unknown until the first result, then calls onChange", async () => {
    const { host, answering, prober, changes } = bench();
    answering.add("10.0.0.1");
    expect(prober.result(one)).toBe("unknown");
    prober.setTargets([one]);
    expect(prober.hasPendingChecks).toBe(true);
    await host.advance(1);
    expect(prober.result(one)).toBe("yes");
    expect(prober.hasPendingChecks).toBe(false);
    expect(changes()).toBe(1);
  });

  test("rechecks an unhealthy service with backoff until it is no longer watched", async () => {
    const { host, asked, answering, prober, changes } = bench();
    prober.setTargets([one]);
    await host.advance(1_000);
    expect(asked).toHaveLength(3);
    answering.add("10.0.0.1");
    await host.advance(1_000);
    expect(prober.result(one)).toBe("yes");
    expect(changes()).toBe(2);
    prober.setTargets([]);
    const { length } = asked;
    await host.advance(60_000);
    expect(asked).toHaveLength(length);
  });

  test("does not reuse a stale result when a target is watched again", async () => {
    const { host, answering, prober } = bench();
    answering.add("10.0.0.1");
    prober.setTargets([one]);
    await host.advance(1);
    prober.setTargets([]);
    await host.advance(600);
    answering.clear();
    // A decision reads the results before it sets the targets.
    expect(prober.result(one)).toBe("unknown");
    prober.setTargets([one]);
    expect(prober.result(one)).toBe("unknown");
    await host.advance(1);
    expect(prober.result(one)).toBe("no");
  });

  test("reuses a fresh result that arrived while the target was unwatched", async () => {
    const host = new VirtualHost();
    let answers = true;
    const prober = proberOf(host, () => host.sleep(10).then(() => answers));
    prober.setTargets([one]);
    await host.advance(2_015);
    answers = false;
    prober.setTargets([]);
    await host.advance(10);
    prober.setTargets([one]);
    expect(prober.result(one)).toBe("no");
  });

  test("runs at most 50 checks concurrently and completes all of them", async () => {
    const host = new VirtualHost();
    let running = 0;
    let most = 0;
    const slow = async (): Promise<boolean> => {
      running += 1;
      most = Math.max(most, running);
      await host.sleep(10);
      running -= 1;
      return true;
    };
    const prober = proberOf(host, slow);
    prober.setTargets(Array.from({ length: 200 }, (_, index) => ({ ...one, port: index + 1 })));
    await host.advance(100);
    expect(most).toBe(50);
    expect(prober.hasPendingChecks).toBe(false);
  });
});

test("queued checks of unwatched targets do not delay other checks", async () => {
  const host = new VirtualHost();
  const probeSlowly = () => host.sleep(10).then(() => true);
  const prober = proberOf(host, probeSlowly);
  const questions = Array.from({ length: 200 }, (_, index) => ({ ...one, port: index + 1 }));
  prober.setTargets(questions);
  const wanted = questions.slice(-20);
  prober.setTargets(wanted);
  await host.advance(100);
  expect(wanted.map((question) => prober.result(question))).toEqual(wanted.map(() => "yes"));
});

test("tracks different paths on the same service separately", async () => {
  const host = new VirtualHost();
  const probePath = async (question: HealthCheckTarget) => question.probe.path === "/well";
  const prober = proberOf(host, probePath);
  const [well, ill] = [
    { ...one, probe: { ...probe, path: "/well" } },
    { ...one, probe: { ...probe, path: "/ill" } },
  ];
  prober.setTargets([well, ill]);
  await host.advance(10);
  expect([prober.result(well), prober.result(ill)]).toEqual(["yes", "no"]);
});

describe("runHealthCheck", () => {
  /** These tests use real sockets and timers, so the timeout must allow for a loaded machine. */
  function realQuestion(port: number, path?: string): HealthCheckTarget {
    return { ...question(port), probe: { ...probe, path, timeout: 60_000 } };
  }

  async function service(status: number): Promise<number> {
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
  ])("path $path with status $status is healthy: $answers", async ({ path, status, answers }) => {
    expect((await runHealthCheck(realQuestion(await service(status), path))) !== undefined).toBe(
      answers,
    );
  });

  test("returns the HTTP status as the fingerprint, and an empty one for TCP checks", async () => {
    expect(await runHealthCheck(realQuestion(await service(404), "/"))).toBe("404");
    expect(await runHealthCheck(realQuestion(await service(404)))).toBe("");
  });

  test("passes for a service that responds in another protocol", async () => {
    const server = createTcpServer((socket) => socket.end("-ERR unknown command\r\n"));
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    onTestFinished(() => {
      server.close();
    });
    const { port } = server.address() as AddressInfo;
    expect(await runHealthCheck(realQuestion(port, "/"))).toBeDefined();
  });

  test("fails when nothing listens on the port", async () => {
    expect(await runHealthCheck(realQuestion(1))).toBeUndefined();
    expect(await runHealthCheck(realQuestion(1, "/"))).toBeUndefined();
  });
});
