import type { FailureKind } from "./http-connection.ts";

/** A successful request. All times are `performance.now()` values of this process. */
interface CompletedRequest {
  readonly client: string;
  /** Time at which the request was scheduled to be sent. */
  readonly scheduledAt: number;
  readonly sentAt: number;
  readonly endedAt: number;
  readonly server: string;
}

export interface LostRequest {
  readonly client: string;
  readonly scheduledAt: number;
  readonly sentAt: number;
  readonly endedAt: number;
  readonly failure: FailureKind;
  readonly detail: string;
  readonly server: string | undefined;
}

/** Latency percentiles in milliseconds. */
interface Latency {
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** Statistics for the responses from one server. */
export interface ServerStats {
  readonly count: number;
  /** Arrival time of the server's first response. */
  readonly firstResponseAt: number;
  /** Send time of the last request that the server responded to. */
  readonly lastRequestAt: number;
}

export interface LoadReport {
  readonly total: number;
  readonly succeeded: number;
  /** Failed requests, in order of failure. */
  readonly lost: readonly LostRequest[];
  /** Failure counts by category, such as `{"fresh connect ECONNREFUSED": 3}`. */
  readonly losses: Readonly<Record<string, number>>;
  /** Keyed by client type. */
  readonly latency: Readonly<Record<string, Latency>>;
  /** Number of idle keep-alive connections that the peer closed. These are not failures. */
  readonly closedIdle: number;
  /** Keyed by server name. */
  readonly servers: Readonly<Record<string, ServerStats>>;
}

/** Records the outcome of every request. */
export class LoadRecorder {
  /** Holds every successful request of a test, which is at most a few hundred thousand. */
  readonly #completed: CompletedRequest[] = [];
  readonly #lost: LostRequest[] = [];
  readonly #counts = new Map<string, number>();
  #closedIdle = 0;

  addSuccess(request: CompletedRequest): void {
    this.#completed.push(request);
    this.#counts.set(request.server, (this.#counts.get(request.server) ?? 0) + 1);
  }

  addFailure(request: LostRequest): void {
    this.#lost.push(request);
  }

  addClosedIdle(): void {
    this.#closedIdle += 1;
  }

  get total(): number {
    return this.#completed.length + this.#lost.length;
  }

  get lost(): number {
    return this.#lost.length;
  }

  responseCount(server: string | undefined): number {
    return server === undefined ? this.#completed.length : (this.#counts.get(server) ?? 0);
  }

  firstResponseAt(server: string, since: number): number | undefined {
    let first: number | undefined;
    for (const { server: by, sentAt, endedAt } of this.#completedSince(since))
      if (by === server && sentAt >= since) first = endedAt;
    return first;
  }

  lastRequestAt(server: string): number | undefined {
    let last: number | undefined;
    for (const { server: by, sentAt } of this.#completed)
      if (by === server && sentAt > (last ?? 0)) last = sentAt;
    return last;
  }

  servedBy(since: number): string[] {
    const servers = new Set<string>();
    for (const { server, sentAt } of this.#completedSince(since))
      if (sentAt >= since) servers.add(server);
    return [...servers].sort();
  }

  report(): LoadReport {
    const losses: Record<string, number> = {};
    for (const { client, failure, detail } of this.#lost) {
      const text = `${client} ${failure} ${detail}`;
      losses[text] = (losses[text] ?? 0) + 1;
    }
    const times = new Map<string, number[]>();
    for (const { client, scheduledAt, endedAt } of this.#completed) {
      const samples = times.get(client) ?? [];
      samples.push(endedAt - scheduledAt);
      times.set(client, samples);
    }
    return {
      total: this.total,
      succeeded: this.#completed.length,
      lost: [...this.#lost],
      losses,
      latency: Object.fromEntries(
        [...times].map(([client, samples]) => [client, computeLatency(samples)]),
      ),
      closedIdle: this.#closedIdle,
      servers: this.#serverStats(),
    };
  }

  /** Yields the requests that completed at or after `time`, newest first. */
  *#completedSince(time: number): Iterable<CompletedRequest> {
    for (let index = this.#completed.length - 1; index >= 0; index -= 1) {
      const request = this.#completed[index];
      if (request === undefined || request.endedAt < time) return;
      yield request;
    }
  }

  #serverStats(): Record<string, ServerStats> {
    const servers: Record<string, ServerStats> = {};
    for (const { server, sentAt, endedAt } of this.#completed) {
      const previous = servers[server];
      servers[server] = {
        count: (previous?.count ?? 0) + 1,
        firstResponseAt: Math.min(previous?.firstResponseAt ?? endedAt, endedAt),
        lastRequestAt: Math.max(previous?.lastRequestAt ?? sentAt, sentAt),
      };
    }
    return servers;
  }
}

/**
 * Formats a one-line summary, such as `1200 requests, 3 lost (kept reused closed: 3); p50/p99/max
 * ms: kept 1.2/8.0/31`.
 */
export function formatLoadReport(report: LoadReport): string {
  const { total, lost, losses, latency, closedIdle } = report;
  const classes = Object.entries(losses).map(([text, count]) => `${text}: ${count}`);
  const lostText = lost.length === 0 ? "0 lost" : `${lost.length} lost (${classes.join(", ")})`;
  const times = Object.entries(latency).map(
    ([client, { p50, p99, max }]) =>
      `${client} ${[p50, p99, max].map((time) => time.toFixed(time < 10 ? 1 : 0)).join("/")}`,
  );
  const closed = closedIdle === 0 ? "" : `, ${closedIdle} closed idle`;
  return `${total} requests, ${lostText}${closed}; p50/p99/max ms: ${times.join(", ")}`;
}

function computeLatency(times: number[]): Latency {
  const sorted = times.sort((a, b) => a - b);
  const percentile = (fraction: number): number =>
    sorted[Math.min(sorted.length - 1, Math.floor(fraction * sorted.length))] ?? Number.NaN;
  return { p50: percentile(0.5), p99: percentile(0.99), max: percentile(1) };
}
