import { timeUntil } from "../../support/harness/waiting.ts";
import { LoadGenerator } from "./load-client.ts";
import type { LoadReport, LostRequest } from "./load-recorder.ts";
import { Testbed, type TestbedOptions, type WebNode } from "./testbed.ts";

export interface CrashResult {
  readonly report: LoadReport;
  /** Time from the fault until the proxy removed the server, in ms. */
  readonly removalMillis: number;
  /** Number of requests that failed after the fault. */
  readonly lost: number;
  /** Time from the fault until the last failed request, in ms. */
  readonly errorWindowMillis: number;
  /** Failed requests that were sent after the proxy had removed the server. */
  readonly lostAfterRemoval: readonly LostRequest[];
}

export interface CrashOptions extends TestbedOptions {
  /** Number of web nodes. The fault is injected into one of them. */
  readonly nodes: number;
  /** Requests per second. */
  readonly rate: number;
  readonly fault: (node: WebNode) => unknown;
  readonly requestTimeout?: number;
  /**
   * What counts as removal: taken out by the balancer (the default), or marked down by the proxy's
   * own health checks.
   */
  readonly removedBy?: "by membership" | "by checks";
}

/**
 * Injects a fault into one web node under load, and measures the failed requests and the time until
 * the proxy removes the server.
 */
export async function runCrashScenario(options: CrashOptions): Promise<CrashResult> {
  const testbed = await Testbed.start(options);
  let load: LoadGenerator | undefined;
  try {
    await testbed.addAll(Array.from({ length: options.nodes }, (_, index) => `web${index + 1}`));
    await testbed.waitForSync();
    load = LoadGenerator.start({
      target: testbed.haproxy.target,
      clients: { fresh: 10, kept: 20, post: 10, slow: 4 },
      rate: options.rate,
      requestTimeout: options.requestTimeout ?? 5_000,
    });
    await load.waitForRequests(options.rate);
    const victim = testbed.node("web1");
    const startedAt = performance.now();
    await options.fault(victim);
    testbed.nodes.delete(victim.name);
    await timeUntil(
      "the proxy has removed the failed node",
      async () => {
        // The socket may refuse connections during a reload.
        const servers = await testbed.haproxy.servers().catch(() => undefined);
        const victimServers = servers?.filter(({ ip }) => ip === victim.web.ip);
        if (options.removedBy === "by checks")
          return victimServers?.every(({ up }) => !up) === true;
        return victimServers?.some(({ state }) => state === "ready") === false;
      },
      { timeout: 60_000 },
    );
    const removalMillis = performance.now() - startedAt;
    // Let the requests in flight to the failed server complete or time out.
    await load.waitForRequests(2 * options.rate);
    const report = await load.stop();
    const after = report.lost.filter(({ endedAt }) => endedAt >= startedAt);
    return {
      report,
      removalMillis,
      lost: after.length,
      lostAfterRemoval: after.filter(({ sentAt }) => sentAt > startedAt + removalMillis),
      errorWindowMillis: Math.max(0, ...after.map(({ endedAt }) => endedAt - startedAt)),
    };
  } finally {
    await load?.stop();
    await testbed.stop();
  }
}
