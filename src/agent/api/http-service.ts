import { withErrorPrefixAsync } from "../../base/errors.js";
import { lazyImport } from "../../base/lazy-import.js";
import type { HttpServerDeps } from "../../http/host.js";
import type { HttpServer } from "../../http/server.js";
import type { AgentComponent } from "../component.js";
import type { LbComponent } from "../components/lb-component.js";
import type { ReloadableSettings } from "../config/reloadable-settings.js";
import type { LogRouter } from "../log/log-router.js";
import type { MetricSource } from "../metrics/prometheus/metric-family.js";
import type { ListenAddresses } from "../net/sockets/addresses.js";
import { monotonicNow } from "../net/sockets/driver.js";
import type { AgentStartupConfig } from "../preflight/startup-config.js";
import type { AgentStatusReporter } from "../status/self-status.js";

/**
 * The HTTP service's dependencies. They include most of `MetricSource`, which is passed on to the
 * Prometheus exporter.
 */
interface ServiceContext extends Omit<MetricSource, "http" | "now"> {
  readonly logs: Pick<LogRouter, "forComponent">;
  readonly plan: Pick<AgentStartupConfig, "connections" | "http">;
  readonly liveSettings: Pick<ReloadableSettings, "settings">;
  /** The list to which each HTTP address is added once the server is listening on it. */
  readonly listeners: Pick<ListenAddresses, "http">;
  readonly lbComponent: Pick<LbComponent, "runCommand" | "status">;
  readonly api: HttpServerDeps["api"];
  readonly poolView: HttpServerDeps["poolView"];
  readonly selfStatus: Pick<AgentStatusReporter, "memberInfo">;
  readonly isLeaving: () => boolean;
}

/**
 * Creates the HTTP server component. The server is loaded only if an address is configured, and the
 * Prometheus code only on the first scrape.
 */
export function createHttpComponent(context: ServiceContext): AgentComponent {
  const { api, joinState, lbComponent, history, liveSettings, logs, plan, listeners, selfStatus } =
    context;
  let server: HttpServer | undefined;
  let scrape: HttpServerDeps["metrics"] | undefined;
  return { listen, stop: () => server?.close() };

  async function listen(): Promise<void> {
    if (plan.http.length === 0) return;
    const { HttpServer } = await import("../../http/server.js");
    const host: HttpServerDeps = {
      log: logs.forComponent("agent.http"),
      token: liveSettings.settings.httpToken,
      allowedHosts: liveSettings.settings.httpHosts,
      api,
      poolView: context.poolView,
      wallClock: () => new Date().toISOString(),
      subscribeToHistory: (sink) => history.subscribe(sink),
      describe: (members, asGiven) => selfStatus.memberInfo.describe(members, asGiven),
      readiness: () => ({
        joined: joinState.hasJoined,
        settled: joinState.isSettled,
        leaving: context.isLeaving(),
      }),
      lbStatus: () => lbComponent.status,
      runLbCommand: (command) => lbComponent.runCommand(command),
      metrics,
    };
    const httpServer = new HttpServer(host, plan.connections.http);
    server = httpServer;
    await withErrorPrefixAsync("Error starting HTTP listener", async () => {
      for (const address of plan.http) listeners.http.push(await httpServer.listen(address));
    });
  }

  /**
   * Serves a scrape. The lazy import can fail while an upgrade replaces the program's files, in
   * which case the next scrape retries it.
   */
  async function metrics(): ReturnType<HttpServerDeps["metrics"]> {
    if (scrape === undefined) {
      const { createPrometheusExporter } = await lazyImport(
        () => import("../metrics/prometheus/exporter.js"),
      );
      scrape ??= createPrometheusExporter({
        ...context,
        now: monotonicNow,
        http: server,
      });
    }
    return await scrape();
  }
}
