import { isIP } from "node:net";
import type { Member } from "gossipd";
import type { Metric, ServiceConfig } from "./config.ts";
import type { DockerClient } from "./docker.ts";
import { fetchText } from "./fetch-text.ts";
import { parseBackendStats } from "./haproxy-stats.ts";
import { LoadWindow } from "./load-window.ts";

/**
 * Measures the load of one pool.
 *
 * Load is read from the balancers, which see all requests. A server's own numbers are capped by its
 * capacity, so a badly undersized pool would only look full. Every alive member with a `balancer`
 * tag is polled, and the load is unknown if any of them does not respond.
 */
export class LoadMeter {
  readonly #service: ServiceConfig;
  readonly #docker: DockerClient;
  readonly #windowMillis: number;
  /** Keyed by the name of each alive balancer. */
  readonly #windows = new Map<string, LoadWindow>();
  /** Keyed by the ID of each running container. */
  readonly #cpuTimes = new Map<string, { readonly at: number; readonly time: number }>();
  #cpuPercent: number | undefined;

  constructor(service: ServiceConfig, docker: DockerClient, windowMillis: number) {
    this.#service = service;
    this.#docker = docker;
    this.#windowMillis = windowMillis;
  }

  /** Polls the statistics of every balancer. */
  async sample(members: readonly Member[]): Promise<void> {
    const balancers = members.filter(
      ({ status, tags }) => status === "alive" && tags.balancer !== undefined,
    );
    const names = new Set(balancers.map(({ name }) => name));
    for (const name of this.#windows.keys()) if (!names.has(name)) this.#windows.delete(name);
    await Promise.all(balancers.map(({ name, address }) => this.#sampleBalancer(name, address)));
  }

  /** Measures the containers' CPU usage since the previous call. */
  async sampleCpu(ids: readonly string[]): Promise<void> {
    if (!this.#service.thresholds.has("cpu_percent")) return;
    const before = new Map(this.#cpuTimes);
    this.#cpuTimes.clear();
    const percents = await Promise.all(
      ids.map(async (id) => {
        const time = await this.#docker.cpuTime(id);
        const at = performance.now();
        this.#cpuTimes.set(id, { at, time });
        const last = before.get(id);
        return last === undefined ? 0 : (100 * (time - last.time)) / (at - last.at);
      }),
    ).catch(() => undefined);
    this.#cpuPercent = percents?.reduce((sum, percent) => sum + percent, 0);
  }

  /** Returns the totals across all balancers. Metrics that could not be measured are omitted. */
  totals(now: number): Map<Metric, number> {
    const totals = new Map<Metric, number>();
    const loads = [...this.#windows.values()].map((window) => window.load(now));
    const known = loads.filter((load) => load !== undefined);
    if (known.length > 0 && known.length === loads.length) {
      totals.set("requests_in_flight", sum(known.map((load) => load.requestsInFlight)));
      totals.set("requests_per_second", sum(known.map((load) => load.requestsPerSecond)));
    }
    if (this.#cpuPercent !== undefined) totals.set("cpu_percent", this.#cpuPercent);
    return totals;
  }

  /** Returns the number of queued requests on the balancers whose load is known. */
  queued(now: number): number {
    return sum([...this.#windows.values()].map((window) => window.load(now)?.queued ?? 0));
  }

  async #sampleBalancer(name: string, address: string): Promise<void> {
    const window = this.#windows.get(name) ?? new LoadWindow(this.#windowMillis);
    this.#windows.set(name, window);
    const { backend, port } = this.#service.balancer;
    const host = isIP(address) === 6 ? `[${address}]` : address;
    try {
      const csv = await fetchText(`http://${host}:${port}/;csv`, 1_000);
      const stats = parseBackendStats(csv, backend);
      if (stats !== undefined) window.add(performance.now(), stats);
    } catch {
      // Skip this sample. The window reports an unknown load once its samples have expired.
    }
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
