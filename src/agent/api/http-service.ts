import { withErrorPrefixAsync } from "../../base/errors.ts";
import { lazyImport } from "../../base/lazy-import.ts";
import type { HttpServerDeps } from "../../http/host.ts";
import type { HttpServer } from "../../http/server.ts";
import type { AgentComponent } from "../component.ts";
import type { LbComponent } from "../components/lb-component.ts";
import type { ReloadableSettings } from "../config/reloadable-settings.ts";
import type { LogRouter } from "../log/log-router.ts";
import type { MetricSource } from "../metrics/prometheus/metric-family.ts";
import type { ListenAddresses } from "../net/sockets/addresses.ts";
import { monotonicNow } from "../net/sockets/driver.ts";
import type { AgentStartupConfig } from "../preflight/startup-config.ts";
import type { AgentStatusReporter } from "../status/self-status.ts";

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
    const { HttpServer } = await import("../../http/server.ts");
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
        () => import("../metrics/prometheus/exporter.ts"),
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
