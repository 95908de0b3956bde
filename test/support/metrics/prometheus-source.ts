import { createPrometheusExporter } from "../../../src/agent/metrics/prometheus/exporter.ts";
import type { MetricSource } from "../../../src/agent/metrics/prometheus/metric-family.ts";
import { EventHistory } from "../../../src/observe/event-history.ts";
import type { ClusterNode, SerfCluster } from "../cluster/serf-cluster.ts";
import { parseScrape } from "./scrape.ts";

/**
 * A member in a virtual-time cluster with a Prometheus exporter. `overrides` replaces parts of its
 * metric source.
 */
export class ScrapedMember {
  readonly chronicle = new EventHistory(() => 0);
  readonly node: ClusterNode;
  readonly text: () => Promise<string>;

  constructor(cluster: SerfCluster, name: string, overrides: Partial<MetricSource> = {}) {
    const { chronicle } = this;
    this.node = cluster.add(name, {
      observe: (observation) => chronicle.observe(observation),
    });
    const metrics = createPrometheusExporter({
      now: () => cluster.now,
      serf: this.node.serf,
      joinState: { hasJoined: true, isSettled: true },
      loop: { delays: () => ({ p50: 0, p99: 0, max: 0 }) },
      history: chronicle,
      driver: { sendErrors: 0 },
      hub: { counters: { dropped: 0, merged: 0 } },
      handlerStates: () => [],
      rpc: {
        counters: { accepted: 0, refused: 0, requests: 0, droppedRecords: 0 },
        connections: 0,
      },
      lbComponent: { status: undefined },
      remoteControl: { refusals: { lb: 0, state: 0, keys: 0, events: 0, queries: 0 } },
      http: undefined,
      dns: { stats: undefined },
      ...overrides,
    });
    this.text = async () => (await metrics()).text;
  }

  async scrape(): Promise<ReadonlyMap<string, number>> {
    return parseScrape(await this.text()).samples;
  }
}
