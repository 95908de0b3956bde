import { PerformanceObserver } from "node:perf_hooks";
import { seconds } from "../../base/units.js";
import type { RpcCounters } from "../../rpc/host.js";
import type { Serf } from "../../serf/serf.js";
import { trySyscall } from "../../system/paths.js";
import type { AgentPart } from "../part.js";
import type { Metrics } from "./metrics.js";

/** Poll interval when a metrics sink is configured, the same as in go-metrics. */
const period = seconds(1);

/**
 * Poll interval for member gauges, and for everything when there is no sink. It matches the
 * aggregation interval.
 */
const rarely = seconds(10);

/**
 * Polls run this many milliseconds before an interval ends, so that their values are attributed to
 * that interval.
 */
const lead = 50;

interface Polled {
  readonly metrics: Metrics;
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
export class MetricPoll implements AgentPart {
  readonly #parts: Polled;
  readonly #last = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  #collections: PerformanceObserver | undefined;
  #sinceRare = rarely;
  #collected = 0;
  #collectedMillis = 0;

  constructor(parts: Polled) {
    this.#parts = parts;
  }

  begin(): void {
    // Observing GC uses more memory than all other metrics together, so only do it if a sink is
    // configured.
    if (this.#parts.metrics.sends) this.#collections = this.#observeCollections();
    this.#schedule();
  }

  /** Stops polling after a final poll of the counters. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#collections?.disconnect();
    this.#pollCounters();
  }

  #schedule(): void {
    const wait = this.#parts.metrics.sends ? period : rarely;
    const elapsed = (performance.timeOrigin + performance.now() + lead) % wait;
    // If the timer fired slightly early, skip the deadline that it has just served.
    const left = wait - elapsed;
    this.#timer = setTimeout(() => this.#poll(wait), left < lead ? left + wait : left);
  }

  #poll(waited: number): void {
    this.#pollCounters();
    this.#pollRuntime();
    this.#sinceRare += waited;
    if (this.#sinceRare >= rarely) {
      this.#sinceRare = 0;
      this.#pollMembers();
    }
    this.#schedule();
  }

  #observeCollections(): PerformanceObserver {
    const observer = new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) {
        this.#collected += 1;
        this.#collectedMillis += duration;
        this.#parts.metrics.sample("runtime.gc_pause_ns", Math.round(duration * 1e6));
      }
    });
    observer.observe({ entryTypes: ["gc"] });
    return observer;
  }

  #pollCounters(): void {
    const { metrics } = this.#parts;
    for (const [name, value] of countersOf(this.#parts)) {
      const grown = value - (this.#last.get(name) ?? 0);
      if (grown === 0) continue;
      this.#last.set(name, value);
      metrics.count(name, 1, grown);
    }
  }

  /** Reports runtime statistics under the names of the closest Go runtime metrics. */
  #pollRuntime(): void {
    const { metrics } = this.#parts;
    metrics.gauge("runtime.num_goroutines", process.getActiveResourcesInfo().length);
    // `memoryUsage` reads from /proc and throws if we ran out of file descriptors.
    trySyscall(() => {
      const { external, heapUsed, rss } = process.memoryUsage();
      metrics.gauge("runtime.alloc_bytes", heapUsed + external);
      metrics.gauge("runtime.sys_bytes", rss);
    });
    if (this.#collections === undefined) return;
    metrics.gauge("runtime.total_gc_pause_ns", Math.round(this.#collectedMillis * 1e6));
    metrics.gauge("runtime.total_gc_runs", this.#collected);
  }

  #pollMembers(): void {
    const { metrics, serf } = this.#parts;
    metrics.gauge("memberlist.health.score", serf.stats().healthScore);
    for (const [state, count] of Object.entries(serf.countByState())) {
      metrics.gauge(`memberlist.node.instances.${state}`, count);
    }
  }
}

/** Returns the current counter values under Serf's metric names. */
function countersOf({ rpc, serf }: Polled): readonly (readonly [string, number])[] {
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
