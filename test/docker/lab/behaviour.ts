import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { timeUntil } from "#harness/waiting.js";
import type { LoadGenerator } from "../../traffic/support/load-client.js";
import { formatLoadReport } from "../../traffic/support/load-recorder.js";
import { printMeasurement } from "../../traffic/support/print-measurement.js";
import { docker } from "../support/engine.js";
import { expectRecovered } from "../support/losses.js";
import { recordFaultResult } from "../support/results.js";
import type { Lab } from "./lab.js";

/**
 * Only requests in flight are lost when a server is killed. The limit follows from the 19 clients,
 * which each send one request at a time, and does not depend on the machine's speed.
 */
const inFlightLimit = 30;

/** Registers the tests that both variants of the lab must pass. */
export function testLab(lab: Lab, stack: string): void {
  let load: LoadGenerator | undefined;

  beforeAll(() => lab.up());

  afterEach(async ({ task }) => {
    await load?.stop();
    load = undefined;
    if (task.result?.state === "fail") printMeasurement(await lab.project.logs());
  });

  afterAll(() => lab.project.down());

  test("two web servers respond on the published port and appear on the stats page", async () => {
    const published = await lab.project.compose("port", "ha", "8080");
    const servers = new Set<string | null>();
    await timeUntil("both answer", async () => {
      const response = await fetch(`http://${published.trim()}/`);
      servers.add(response.headers.get("x-served-by"));
      return servers.size === 2;
    });
    expect([...servers].sort()).toEqual(await lab.runningContainers());
    expect(await lab.statsPageServers()).toEqual(await lab.runningContainers());
  });

  test("scales from two to five servers and back without losing requests", async () => {
    load = lab.startLoad();
    await load.waitForRequests(100);
    const up = await scaleUpAndWait(lab, load, 5);
    const before = performance.now();
    await lab.scale(2);
    const stopped = performance.now() - before;
    await lab.waitForStatsPage();
    const since = performance.now();
    await load.waitForRequests(100);
    expect(load.servedBy(since)).toEqual(await lab.runningContainers());
    const report = await load.stop();
    printMeasurement(formatLoadReport(report));
    expect(report.losses).toEqual({});
    recordFaultResult({
      stack,
      breaks: "scaled from 2 to 5 web servers",
      happens: "all five serve, counted from the command",
      took: up,
      lost: 0,
      of: report.total,
    });
    recordFaultResult({
      stack,
      breaks: "scaled from 5 to 2",
      happens: "drained, then stopped",
      took: stopped,
      lost: 0,
      of: report.total,
    });
  });

  test("removes a killed web server from the stats page", async () => {
    await lab.scale(3);
    await lab.waitForStatsPage();
    const [victim = ""] = await lab.project.containers("web");
    load = lab.startLoad();
    await load.waitForRequests(100);
    const startedAt = performance.now();
    await docker("kill", victim);
    const killedAt = performance.now();
    await lab.waitForStatsPage();
    const took = performance.now() - startedAt;
    const report = await expectRecovered(load);
    expect(load.lastRequestAt(victim), "the last request that it answered").toBeLessThan(killedAt);
    printMeasurement(formatLoadReport(report));
    expect(report.lost.length).toBeLessThan(inFlightLimit);
    recordFaultResult({
      stack,
      breaks: "a web server is killed",
      happens: "others are asked at once; it is off the statistics page",
      took,
      lost: report.lost.length,
      of: report.total,
    });
  });

  test("routes to a restarted server at its new address while another container has the old one", async () => {
    const [, returning = ""] = await lab.project.containers("web");
    const network = await lab.network();
    const old = await lab.project.address(returning);
    load = lab.startLoad();
    await load.waitForRequests(50);
    await docker("kill", returning);
    const placeholders = await occupyAddress(old, network, returning);
    try {
      const startedAt = performance.now();
      await docker("start", returning);
      await timeUntil(
        "it serves again",
        () => (load?.firstResponseAt(returning, startedAt) ?? Infinity) < Infinity,
      );
      const took = (load.firstResponseAt(returning, startedAt) ?? Number.NaN) - startedAt;
      expect(await lab.project.address(returning)).not.toBe(old);
      await lab.waitForStatsPage();
      const report = await load.stop();
      printMeasurement(formatLoadReport(report));
      expect(report.lost.length).toBeLessThan(inFlightLimit);
      recordFaultResult({
        stack,
        breaks: "a web server is killed and started again, with another address",
        happens: "it serves again, counted from its start",
        took,
        lost: report.lost.length,
        of: report.total,
      });
    } finally {
      await docker("kill", ...placeholders);
    }
  });

  test("restarts a killed HAProxy with the same servers", async () => {
    const before = await findMasterPid(lab);
    load = lab.startLoad();
    await load.waitForRequests(50);
    await lab.project.exec("ha", `kill -9 ${before}`);
    await timeUntil("there is another", async () => {
      const now = await findMasterPid(lab);
      return now !== "" && now !== before;
    });
    const since = performance.now();
    const { length } = await lab.runningContainers();
    await timeUntil("it serves", () => load?.servedBy(since).length === length);
    await lab.waitForStatsPage();
    const report = await expectRecovered(load);
    printMeasurement(formatLoadReport(report));
    const took = (report.lost.at(-1)?.sentAt ?? 0) - (report.lost[0]?.sentAt ?? 0);
    recordFaultResult({
      stack,
      breaks: "HAProxy is killed",
      happens:
        "it is started again with the servers that it had; from the first request lost to the last",
      took,
      lost: report.lost.length,
      of: report.total,
    });
  });

  test("restarts a killed application and routes to it again", async () => {
    const [victim = ""] = await lab.runningContainers();
    load = lab.startLoad();
    await load.waitForRequests(50);
    const startedAt = performance.now();
    const killedPids = await docker("exec", victim, "sh", "-c", killApplication);
    expect(killedPids).toMatch(/^\d+/);
    // The old process is gone, so only a new one can answer a request that is sent from now on.
    const since = performance.now();
    await timeUntil("it serves again", () => load?.firstResponseAt(victim, since) !== undefined);
    const took = performance.now() - startedAt;
    await lab.waitForStatsPage();
    const report = await load.stop();
    printMeasurement(formatLoadReport(report));
    expect(report.lost.length).toBeLessThan(inFlightLimit);
    recordFaultResult({
      stack,
      breaks: "the application in a container is killed",
      happens: "others are asked at once; it is started again and serves",
      took,
      lost: report.lost.length,
      of: report.total,
    });
  });
}

/** Starts idle containers until one of them is assigned `address`. */
async function occupyAddress(
  address: string,
  network: string,
  sourceContainer: string,
): Promise<string[]> {
  const image = await docker("inspect", "-f", "{{.Image}}", sourceContainer);
  const idle = ["run", "-d", "--rm", "--network", network, "--entrypoint", "sleep", image, "300"];
  const format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
  const started: string[] = [];
  while (started.length < 5) {
    const container = await docker(...idle);
    started.push(container);
    if ((await docker("inspect", "-f", format, container)) === address) break;
  }
  return started;
}

/**
 * Returns the PID of the HAProxy master in its container, or an empty string if it does not
 * respond.
 */
async function findMasterPid(lab: Lab): Promise<string> {
  const command = "echo 'show proc' | socat - /run/haproxy/master.sock 2>/dev/null || :";
  const processes = await lab.project.exec("ha", command);
  return /^(\d+)\s+master\s/m.exec(processes)?.[1] ?? "";
}

/** Kills the application and prints its PID. It skips the agent, whose arguments contain the same words. */
const killApplication = `
  for process in /proc/[0-9]*; do
    case $(tr '\\0' ' ' < "$process/cmdline") in
      'node /app/server.mjs '*) kill -9 "\${process#/proc/}" && echo "\${process#/proc/}" ;;
    esac
  done`;

/** Scales up and waits until every web server has served a new request. Returns the elapsed ms. */
async function scaleUpAndWait(lab: Lab, load: LoadGenerator, count: number): Promise<number> {
  const startedAt = performance.now();
  await lab.scale(count);
  await timeUntil(`${count} servers answer`, () => load.servedBy(startedAt).length === count, {
    last: () => load.servedBy(startedAt),
  });
  const took = performance.now() - startedAt;
  await lab.waitForStatsPage();
  return took;
}
