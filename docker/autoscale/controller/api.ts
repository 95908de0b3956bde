import { createServer, type Server as HttpServer } from "node:http";
import type { EventLog } from "./event-log.ts";
import { renderMetrics } from "./metrics-text.ts";
import type { PoolReport } from "./pool.ts";
import type { Server } from "./server-tracker.ts";

export interface ApiSource {
  readonly pools: () => readonly (PoolReport | undefined)[];
  readonly events: EventLog;
  /** Returns the `host:port` of each agent's metrics endpoint. */
  readonly targets: () => readonly string[];
  /** Returns status fields that describe the controller itself. */
  readonly self: () => Readonly<Record<string, unknown>>;
  /** Interval between checks, in ms. */
  readonly checkInterval: number;
  /** Returns the time in ms since the last successful check, or undefined before the first. */
  readonly sinceCheck: () => number | undefined;
}

const endpoints = {
  "/": "Summary of all pools, and this list of endpoints",
  "/status": "Controller health (HTTP 503 if unhealthy)",
  "/servers": "All containers and their lifecycle phases",
  "/services": "Size, limits and last scaling decision of each pool",
  "/services/NAME/stats": "Load and scaling thresholds of one pool",
  "/events": "Recent events, newest first (?limit=N, default 100)",
  "/metrics": "Metrics in the Prometheus text format",
  "/targets": "Scrape targets of all alive members, for Prometheus http_sd_configs",
};

/** An API response. An object is sent as JSON, and a string in the Prometheus text format. */
interface ApiResponse {
  readonly status: number;
  readonly body: object | string;
}

/** Creates the controller's read-only HTTP API. */
export function createApi(source: ApiSource): HttpServer {
  return createServer({ requestTimeout: 10_000 }, (request, response) => {
    const { status, body } = handleRequest(source, request.method ?? "GET", request.url ?? "/");
    const isText = typeof body === "string";
    const type = isText ? "text/plain; version=0.0.4" : "application/json";
    response.writeHead(status, { "content-type": type });
    response.end(isText ? body : `${JSON.stringify(body, null, 2)}\n`);
  });
}

function handleRequest(source: ApiSource, method: string, url: string): ApiResponse {
  if (method !== "GET" && method !== "HEAD") {
    return { status: 405, body: { error: "method not allowed; this API is read-only" } };
  }
  const [, path = "/", query = ""] = /^([^?]*)\??(.*)$/s.exec(url) ?? [];
  const pools = source.pools().filter((pool) => pool !== undefined);
  const [, name] = /^\/services\/([^/]+)\/stats$/.exec(path) ?? [];
  const pool = pools.find(({ service }) => service.name === name);
  if (pool !== undefined) return { status: 200, body: formatStats(pool) };
  switch (path) {
    case "/":
      return { status: 200, body: { services: pools.map(formatSummary), endpoints } };
    case "/status": {
      const status = formatStatus(source, pools);
      return { status: status.ok ? 200 : 503, body: status };
    }
    case "/servers":
      return { status: 200, body: pools.flatMap(formatServers) };
    case "/services":
      return { status: 200, body: pools.map(formatSummary) };
    case "/events": {
      const limit = Number(new URLSearchParams(query).get("limit") ?? 100);
      const count = Number.isInteger(limit) && limit > 0 ? limit : 100;
      return { status: 200, body: source.events.newest(count) };
    }
    case "/metrics":
      return { status: 200, body: renderMetrics(pools, source.sinceCheck()) };
    case "/targets":
      return { status: 200, body: [{ targets: source.targets() }] };
    default:
      return { status: 404, body: { error: "not found", endpoints } };
  }
}

function formatStatus(
  source: ApiSource,
  pools: readonly PoolReport[],
): { readonly ok: boolean; readonly [more: string]: unknown } {
  const since = source.sinceCheck();
  const isOnTime = since !== undefined && since < 3 * source.checkInterval + 30_000;
  const undersized = pools.filter(({ counts, size }) => counts.ready < size.minimum);
  return {
    ok: isOnTime,
    lastCheck: since === undefined ? null : `${Math.round(since / 100) / 10} s ago`,
    belowMinimum: undersized.map(({ service }) => service.name),
    loadUnknown: pools
      .filter(({ service, load }) => [...service.thresholds.keys()].some((key) => !load.has(key)))
      .map(({ service }) => service.name),
    ...source.self(),
  };
}

function formatSummary({ service, size, isBusinessHours, decision, counts }: PoolReport): object {
  return {
    name: service.name,
    image: service.image,
    ...size,
    businessHours: service.businessHours === undefined ? null : isBusinessHours,
    target: decision?.target,
    servers: counts,
    reason: decision?.reason,
  };
}

function formatStats(pool: PoolReport): object {
  const { service, counts, load, queued, started, stopped, ended } = pool;
  const ready = Math.max(1, counts.ready);
  const metrics = [...service.thresholds].map(([metric, { grow, shrink }]) => {
    const total = load.get(metric);
    const perServer = total === undefined ? null : round(total / ready);
    return [
      metric,
      { total: total === undefined ? null : round(total), each: perServer, grow, shrink },
    ];
  });
  const unthresholded = [...load].filter(([metric]) => !service.thresholds.has(metric));
  return {
    ...formatSummary(pool),
    load: Object.fromEntries(metrics),
    also: Object.fromEntries(unthresholded.map(([metric, total]) => [metric, round(total)])),
    queued: round(queued),
    started,
    stopped,
    ended,
  };
}

function formatServers({ service, servers }: PoolReport): object[] {
  const now = performance.now();
  return servers.map(({ container, phase, since }: Server) => ({
    name: container.name,
    service: service.name,
    container: container.id.slice(0, 12),
    address: container.address ?? null,
    phase,
    forSeconds: Math.round((now - since) / 1_000),
    created: new Date(container.createdAt).toISOString(),
  }));
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}
