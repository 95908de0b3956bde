import { withPrefixAsync } from "../../base/errors.js";
import { lazyImport } from "../../base/late-module.js";
import type { HttpHost } from "../../http/host.js";
import type { HttpServer } from "../../http/server.js";
import type { LiveSettings } from "../config/live-settings.js";
import type { Logs } from "../log/logs.js";
import type { ListenAddresses } from "../net/addresses.js";
import { now } from "../net/driver.js";
import type { AgentPart } from "../part.js";
import type { AgentPlan } from "../preflight/plan.js";
import type { MetricSource } from "../prometheus/family.js";
import type { Balancing } from "../services/balancing.js";
import type { Standing } from "../status/standing.js";

/** Extends `MetricSource` because the service passes its dependencies on to the Prometheus exporter. */
interface ServiceContext extends Omit<MetricSource, "http" | "loop" | "now"> {
  readonly logs: Pick<Logs, "of">;
  readonly plan: Pick<AgentPlan, "connections" | "http">;
  readonly live: Pick<LiveSettings, "settings">;
  /** Receives each HTTP address once the server is listening on it. */
  readonly served: Pick<ListenAddresses, "http">;
  readonly balancing: Pick<Balancing, "order" | "status">;
  readonly api: HttpHost["api"];
  readonly standing: Pick<Standing, "infos" | "loop">;
  readonly isLeaving: () => boolean;
}

/**
 * Creates the HTTP server component. The server is loaded only if an address is configured, and the
 * Prometheus code only on the first scrape.
 */
export function httpService(context: ServiceContext): AgentPart {
  const { api, arrival, balancing, chronicle, live, logs, plan, served, standing } = context;
  let server: HttpServer | undefined;
  let scrape: HttpHost["metrics"] | undefined;
  return { serve, stop: () => server?.close() };

  async function serve(): Promise<void> {
    if (plan.http.length === 0) return;
    const { HttpServer } = await import("../../http/server.js");
    const host: HttpHost = {
      log: logs.of("agent.http"),
      token: live.settings.httpToken,
      allowedHosts: live.settings.httpHosts,
      api,
      wallClock: () => new Date().toISOString(),
      subscribeToHistory: (sink) => chronicle.subscribe(sink),
      describe: (members) => standing.infos.describe(members),
      readiness: () => ({
        joined: arrival.isComplete,
        settled: arrival.isSettled,
        leaving: context.isLeaving(),
      }),
      lbStatus: () => balancing.status,
      runLbCommand: (order) => balancing.order(order),
      metrics,
    };
    const opened = new HttpServer(host, plan.connections.http);
    server = opened;
    await withPrefixAsync("Error starting HTTP listener", async () => {
      for (const address of plan.http) served.http.push(await opened.listen(address));
    });
  }

  /**
   * Serves a scrape. The lazy import can fail while an upgrade replaces the program's files, in
   * which case the next scrape retries it.
   */
  async function metrics(): ReturnType<HttpHost["metrics"]> {
    if (scrape === undefined) {
      const { openMetrics } = await lazyImport(() => import("../prometheus/open.js"));
      scrape ??= openMetrics({ ...context, now, loop: standing.loop, http: server });
    }
    return await scrape();
  }
}
