import { PerformanceObserver } from "node:perf_hooks";
import { seconds } from "../../base/units.ts";
import type { RpcCounters } from "../../rpc/host.ts";
import type { Serf } from "../../serf/serf.ts";
import { trySyscall } from "../../system/paths.ts";
import type { AgentComponent } from "../component.ts";
import type { MetricsAggregator } from "./metrics.ts";

/** Poll interval when a metrics sink is configured, the same as in go-metrics. */
const pollInterval = seconds(1);

/**
 * Poll interval for member gauges, and for all metrics if no sink is configured. It matches the
 * aggregation interval.
 */
const slowPollInterval = seconds(10);

/**
 * Number of milliseconds before the end of an interval at which a poll runs, so that its values are
 * attributed to that interval.
 */
const leadTime = 50;

interface MetricsPollerDeps {
  readonly metrics: MetricsAggregator;
  readonly serf: Pick<
    Serf,
    "coordinateCounters" | "counters" | "countByState" | "stats" | "swimCounters"
  >;
  readonly rpc: RpcCounters;
}

/**
 * Periodically collects the metrics that no component pushes: counter increments and runtime
 * statistics.
 */
export class MetricsPoller implements AgentComponent {
  readonly #deps: MetricsPollerDeps;
  readonly #lastValues = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  #gcObserver: PerformanceObserver | undefined;
  #sinceSlowPoll = slowPollInterval;
  #gcCount = 0;
  #gcMillis = 0;

  constructor(deps: MetricsPollerDeps) {
    this.#deps = deps;
  }

  start(): void {
    // Observing GC uses more memory than all other metrics together, so only do it if a sink is
    // configured.
    if (this.#deps.metrics.hasSinks) this.#gcObserver = this.#observeGc();
    this.#schedule();
  }

  /** Stops polling after a final poll of the counters. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#gcObserver?.disconnect();
    this.#pollCounters();
  }

  #schedule(): void {
    const interval = this.#deps.metrics.hasSinks ? pollInterval : slowPollInterval;
    const elapsed = (performance.timeOrigin + performance.now() + leadTime) % interval;
    // If the timer fired slightly early, the current interval has already been polled, so schedule
    // the next poll in the following interval.
    const remaining = interval - elapsed;
    this.#timer = setTimeout(
      () => this.#poll(interval),
      remaining < leadTime ? remaining + interval : remaining,
    );
  }

  #poll(elapsed: number): void {
    this.#pollCounters();
    this.#pollRuntime();
    this.#sinceSlowPoll += elapsed;
    if (this.#sinceSlowPoll >= slowPollInterval) {
      this.#sinceSlowPoll = 0;
      this.#pollMembers();
    }
    this.#schedule();
  }

  #observeGc(): PerformanceObserver {
    const observer = new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) {
        this.#gcCount += 1;
        this.#gcMillis += duration;
        this.#deps.metrics.sample("runtime.gc_pause_ns", Math.round(duration * 1e6));
      }
    });
    observer.observe({ entryTypes: ["gc"] });
    return observer;
  }

  #pollCounters(): void {
    const { metrics } = this.#deps;
    for (const [name, value] of readCounters(this.#deps)) {
      const delta = value - (this.#lastValues.get(name) ?? 0);
      if (delta === 0) continue;
      this.#lastValues.set(name, value);
      metrics.count(name, 1, delta);
    }
  }

  /** Reports runtime statistics under the names of the closest Go runtime metrics. */
  #pollRuntime(): void {
    const { metrics } = this.#deps;
    metrics.gauge("runtime.num_goroutines", process.getActiveResourcesInfo().length);
    // `memoryUsage` reads from /proc and throws if we ran out of file descriptors.
    trySyscall(() => {
      const { external, heapUsed, rss } = process.memoryUsage();
      metrics.gauge("runtime.alloc_bytes", heapUsed + external);
      metrics.gauge("runtime.sys_bytes", rss);
    });
    if (this.#gcObserver === undefined) return;
    metrics.gauge("runtime.total_gc_pause_ns", Math.round(this.#gcMillis * 1e6));
    metrics.gauge("runtime.total_gc_runs", this.#gcCount);
  }

  #pollMembers(): void {
    const { metrics, serf } = this.#deps;
    metrics.gauge("memberlist.health.score", serf.stats().healthScore);
    for (const [state, count] of Object.entries(serf.countByState())) {
      metrics.gauge(`memberlist.node.instances.${state}`, count);
    }
  }
}

/** Returns the current counter values under Serf's metric names. */
function readCounters({ rpc, serf }: MetricsPollerDeps): readonly (readonly [string, number])[] {
  const { coordinateCounters: coordinates, counters, swimCounters: swim } = serf;
  return [
    ["agent.ipc.accept", rpc.accepted],
    ["agent.ipc.command", rpc.requests],
    ["serf.member.join", counters.joins],
    ["serf.member.left", counters.leaves],
    ["serf.member.failed", counters.failures],
    ["serf.member.update", counters.updates],
    ["serf.member.flap", counters.flaps],
    ["serf.events", counters.userEvents],
    ["serf.queries", counters.queries],
    ["serf.query_acks", counters.queryAcks],
    ["serf.query_responses", counters.queryResponses],
    ["serf.query_duplicate_acks", counters.duplicateQueryAcks],
    ["serf.query_duplicate_responses", counters.duplicateQueryResponses],
    ["serf.coordinate.rejected", coordinates.rejected],
    ["serf.coordinate.zero-rtt", coordinates.zeroRtt],
    ["memberlist.msg.alive", swim.aliveClaims],
    ["memberlist.msg.suspect", swim.suspectClaims],
    ["memberlist.msg.dead", swim.deadClaims],
    ["memberlist.tcp.accept", swim.streamsAccepted],
    ["memberlist.tcp.connect", swim.streamsDialled],
    ["memberlist.degraded.probe", swim.probesDegraded],
    ["memberlist.degraded.timeout", swim.suspicionsDegraded],
  ];
}
