import { timeUntil } from "#kit/waiting.js";
import { Load } from "./load-client.js";
import type { LoadReport, LostRequest } from "./load-record.js";
import { Stage, type StageOptions, type WebNode } from "./stage.js";

export interface CrashResult {
  readonly report: LoadReport;
  /** Time from the fault until the proxy removed the server, in ms. */
  readonly rewired: number;
  /** Number of requests that failed after the fault. */
  readonly lost: number;
  /** Time from the fault until the last failed request, in ms. */
  readonly suffered: number;
  /** Failed requests that were sent after the proxy had removed the server. */
  readonly lostAfterRemoval: readonly LostRequest[];
}

export interface CrashOptions extends StageOptions {
  /** Number of web nodes. The fault is injected into one of them. */
  readonly nodes: number;
  /** Requests per second. */
  readonly rate: number;
  readonly fault: (node: WebNode) => unknown;
  readonly patience?: number;
  /**
   * What counts as removal: taken out by the balancer (the default), or marked down by the proxy's
   * own health checks.
   */
  readonly outOfService?: "by membership" | "by checks";
}

/**
 * Injects a fault into one web node under load, and measures the failed requests and the time until
 * the proxy removes the server.
 */
export async function crash(options: CrashOptions): Promise<CrashResult> {
  const stage = await Stage.open(options);
  let load: Load | undefined;
  try {
    await stage.addAll(Array.from({ length: options.nodes }, (_, index) => `web${index + 1}`));
    await stage.inStep();
    load = Load.start({
      target: stage.haproxy.target,
      clients: { fresh: 10, kept: 20, post: 10, slow: 4 },
      rate: options.rate,
      patience: options.patience ?? 5_000,
    });
    await load.more(options.rate);
    const victim = stage.node("web1");
    const began = performance.now();
    await options.fault(victim);
    stage.nodes.delete(victim.name);
    await timeUntil(
      "the proxy is without the node that was lost",
      async () => {
        // The socket may refuse connections during a reload.
        const servers = await stage.haproxy.servers().catch(() => undefined);
        const mine = servers?.filter(({ ip }) => ip === victim.web.ip);
        if (options.outOfService === "by checks") return mine?.every(({ up }) => !up) === true;
        return mine?.some(({ state }) => state === "ready") === false;
      },
      { timeout: 60_000 },
    );
    const rewired = performance.now() - began;
    // Let the requests in flight to the failed server complete or time out.
    await load.more(2 * options.rate);
    const report = await load.stop();
    const after = report.lost.filter(({ at }) => at >= began);
    return {
      report,
      rewired,
      lost: after.length,
      lostAfterRemoval: after.filter(({ sent }) => sent > began + rewired),
      suffered: Math.max(0, ...after.map(({ at }) => at - began)),
    };
  } finally {
    await load?.stop();
    await stage.end();
  }
}
