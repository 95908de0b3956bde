import { introduce } from "../../base/errors.js";
import { lateModule } from "../../base/late-module.js";
import type { HttpHost } from "../../http/host.js";
import type { HttpFigures, HttpServer } from "../../http/server.js";
import type { AgentContext } from "../context.js";
import { now } from "../net/driver.js";
import type { AgentPart } from "../part.js";
import type { MetricSource } from "../prometheus/family.js";
import type { OpenMetrics } from "../prometheus/open.js";
import type { Standing } from "./standing.js";

interface ServiceContext extends AgentContext, Pick<MetricSource, "handlerStates" | "rpc"> {
  readonly api: HttpHost["api"];
  readonly standing: Standing;
  readonly isLeaving: () => boolean;
}

/** The agent's HTTP server. Nothing of it is loaded without an address, and nothing of Prometheus before a scrape. */
export function httpService(context: ServiceContext): AgentPart {
  const { plan, served } = context;
  let server: HttpServer | undefined;
  return {
    async serve() {
      if (plan.http.length === 0) return;
      const { HttpServer } = await import("../../http/server.js");
      const host = httpHost(context, () => server?.figures);
      const opened = new HttpServer(host, plan.connections.http);
      server = opened;
      await introduce("Error starting HTTP listener", async () => {
        for (const address of plan.http) served.http.push(await opened.listen(address));
      });
    },
    stop: () => server?.close(),
  };
}

function httpHost(context: ServiceContext, figures: () => HttpFigures | undefined): HttpHost {
  const { api, arrival, balancing, chronicle, isLeaving, live, logs, standing } = context;
  let opening: Promise<OpenMetrics> | undefined;
  return {
    log: logs.of("agent.http"),
    token: live.settings.httpToken,
    names: live.settings.httpHosts,
    api,
    wallClock: () => new Date().toISOString(),
    follow: (sink) => chronicle.follow(sink),
    describe: (members) => standing.infos.describe(members),
    readiness: () => ({
      joined: arrival.isComplete,
      settled: arrival.isSettled,
      leaving: isLeaving(),
    }),
    lbStatus: () => balancing.status,
    lbOrder: (order) => balancing.order(order),
    metrics: async () => {
      opening ??= loadMetrics(context, figures).catch((thrown: unknown) => {
        // As while the program's files are being replaced: the next scrape tries again.
        opening = undefined;
        throw thrown;
      });
      const metrics = await opening;
      return { contentType: metrics.contentType, text: await metrics.text() };
    },
  };
}

async function loadMetrics(
  context: ServiceContext,
  http: () => HttpFigures | undefined,
): Promise<OpenMetrics> {
  const { arrival, balancing, driver, hub, names, standing } = context;
  const { openMetrics } = await lateModule(() => import("../prometheus/open.js"));
  return openMetrics({
    ...context,
    startedAt: performance.timeOrigin,
    now,
    isJoined: () => arrival.isComplete,
    isSettled: () => arrival.isSettled,
    sendErrors: () => driver.sendErrors,
    handlers: () => hub.counters,
    balancing: () => balancing.status,
    loopDelays: () => standing.delays(),
    http,
    dns: () => names.figures,
  });
}
