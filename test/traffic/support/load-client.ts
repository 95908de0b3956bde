import { setMaxListeners } from "node:events";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { HttpConnection, type Request, type RequestOutcome } from "./http-connection.ts";
import { LoadRecorder, type LoadReport } from "./load-recorder.ts";

/** The request that a client sends, and whether it reuses its connection. */
interface ClientKind {
  readonly method: "GET" | "POST";
  readonly path: string;
  /** Whether the client reuses its connection for as long as the peer allows. */
  readonly keepAlive: boolean;
  /**
   * Makes the client behave like a browser, which pauses before each request. It spends the pause on
   * the `idle` connection of its previous request, or on an `unused` one that it opens in advance.
   */
  readonly pausesOn?: "idle" | "unused";
}

/** The available client types. The paths are served by web-server.ts. */
const clientKinds = {
  fresh: { method: "GET", path: "/", keepAlive: false },
  kept: { method: "GET", path: "/", keepAlive: true },
  post: { method: "POST", path: "/", keepAlive: true },
  freshPost: { method: "POST", path: "/", keepAlive: false },
  /** The server responds after 300 ms. */
  slow: { method: "GET", path: "/slow?ms=300", keepAlive: true },
  slowPost: { method: "POST", path: "/slow?ms=300", keepAlive: true },
  /** The server responds after a second. */
  report: { method: "GET", path: "/slow?ms=1000", keepAlive: false },
  /** 1 MB over 2 s. */
  download: { method: "GET", path: "/download?ms=2000&bytes=1000000", keepAlive: false },
  /** In flight until `WebProcess.release` is called. */
  held: { method: "GET", path: "/held", keepAlive: false },
  idle: { method: "GET", path: "/", keepAlive: true, pausesOn: "idle" },
  preconnect: { method: "GET", path: "/", keepAlive: false, pausesOn: "unused" },
} satisfies Readonly<Record<string, ClientKind>>;

export type ClientName = keyof typeof clientKinds;

/** The pauses of a browser in ms, on both sides of the samples' idle timeout and the default drain. */
const browserPauses = [700, 8_000, 2_600, 4_500, 1_500, 6_500];

/** Enough browsers that some connections of both kinds are in each length of pause at any time. */
export const browserClients = { idle: 12, preconnect: 12 } as const;

export interface LoadOptions {
  readonly target: { readonly host: string; readonly port: number };
  /** The Host header. Defaults to the target's address. */
  readonly virtualHost?: string;
  /** How many clients of each kind. */
  readonly clients: Readonly<Partial<Record<ClientName, number>>>;
  /**
   * Total requests per second across the paced clients. Slow, download and held clients send back
   * to back, and browsers have their own pauses. Each paced client follows a fixed schedule, and latency is measured from the scheduled
   * time to avoid coordinated omission. If undefined, all clients send back to back.
   */
  readonly rate?: number;
  /** Time in ms after which an incomplete request counts as lost (default 5 s). */
  readonly requestTimeout?: number;
}

/** Client types whose request rate is set by the server's response time or by their own pauses. */
const unpaced: ReadonlySet<string> = new Set([
  "slow",
  "slowPost",
  "download",
  "held",
  "idle",
  "preconnect",
]);

/**
 * An HTTP load generator on raw sockets. It never retries, so every failure that a user would see
 * appears in the report. Like a real client, it checks for a FIN before reusing a keep-alive
 * connection. Ordinary HTTP libraries retry requests that fail on a reused connection, which would
 * hide these failures. Only the browsers do so, once, because any idle timeout races with their pauses.
 */
export class LoadGenerator {
  readonly #options: LoadOptions;
  readonly #recorder = new LoadRecorder();
  readonly #clients: Promise<void>[] = [];
  /** Aborted by `stop` to wake all sleeping clients. */
  readonly #abort = new AbortController();
  /** For each browser, the time at which its current pause began. */
  readonly #pausedSince = new Map<number, number>();

  private constructor(options: LoadOptions) {
    this.#options = options;
  }

  /** Starts all clients, with their schedules evenly staggered. */
  static start(options: LoadOptions): LoadGenerator {
    const load = new LoadGenerator(options);
    // Every client adds an abort listener to the signal.
    setMaxListeners(0, load.#abort.signal);
    const { clients, rate } = options;
    const names = (Object.keys(clients) as ClientName[]).flatMap((name) =>
      Array.from({ length: clients[name] ?? 0 }, () => name),
    );
    const paced = names.filter((name) => !unpaced.has(name)).length;
    const interval = rate === undefined ? 0 : (1_000 * paced) / rate;
    let index = 0;
    for (const [position, name] of names.entries()) {
      const isPaced = interval > 0 && !unpaced.has(name);
      if (isPaced) index += 1;
      load.#clients.push(
        load.#run(
          name,
          position,
          isPaced ? { gap: interval, offset: (interval * index) / paced } : undefined,
        ),
      );
    }
    return load;
  }

  /** Returns the results so far. */
  report(): LoadReport {
    return this.#recorder.report();
  }

  /** Returns the number of successful responses so far, optionally only those from `server`. */
  responseCount(server?: string): number {
    return this.#recorder.responseCount(server);
  }

  /** Number of failed requests so far. */
  get lost(): number {
    return this.#recorder.lost;
  }

  /**
   * Returns the arrival time (`performance.now()`) of the first response from `server` to a request
   * sent at or after `since`, or undefined if there is none.
   */
  firstResponseAt(server: string, since: number): number | undefined {
    return this.#recorder.firstResponseAt(server, since);
  }

  /** Returns the send time of the last request that `server` responded to. */
  lastRequestAt(server: string): number | undefined {
    return this.#recorder.lastRequestAt(server);
  }

  /**
   * Returns the sorted names of the servers that responded to requests sent at or after `since`.
   */
  servedBy(since: number): string[] {
    return this.#recorder.servedBy(since);
  }

  /** Waits until `count` more requests have succeeded or failed. */
  async waitForRequests(count: number): Promise<void> {
    const goal = this.#recorder.total + count;
    while (this.#recorder.total < goal) await sleep(5);
  }

  /** Waits until every browser has finished the request that follows its current pause. */
  async waitForBrowsers(): Promise<void> {
    const now = performance.now();
    while ([...this.#pausedSince.values()].some((since) => since <= now)) await sleep(20);
  }

  /** Stops sending, waits for the requests in flight and returns the report. */
  async stop(): Promise<LoadReport> {
    this.#abort.abort();
    await Promise.all(this.#clients);
    return this.report();
  }

  async #run(
    name: ClientName,
    position: number,
    pace: { gap: number; offset: number } | undefined,
  ): Promise<void> {
    const { method, path, keepAlive, pausesOn }: ClientKind = clientKinds[name];
    const { target, requestTimeout = 5_000 } = this.#options;
    const host = this.#options.virtualHost ?? `${target.host}:${target.port}`;
    const request: Request = { method, path, host, keepAlive };
    let connection: HttpConnection | undefined;
    let nextSendAt = performance.now() + (pace?.offset ?? 0);
    for (let round = 0; ; round += 1) {
      if (pausesOn === "unused") connection = new HttpConnection(target);
      if (pausesOn !== undefined) await this.#pause(position, round);
      else if (pace !== undefined) await this.#sleepUntil(nextSendAt);
      else await waitForPoll();
      if (this.#abort.signal.aborted) break;
      // A timer may fire slightly before the scheduled time.
      const scheduledAt =
        pace === undefined ? performance.now() : Math.min(nextSendAt, performance.now());
      if (pace !== undefined) nextSendAt += pace.gap;
      if (connection !== undefined && !connection.usable) {
        this.#recorder.addClosedIdle();
        connection.destroy();
        connection = undefined;
      }
      const sent = performance.now();
      const mayResend = pausesOn !== undefined && connection !== undefined;
      connection ??= new HttpConnection(target);
      let outcome = await connection.send(request, requestTimeout);
      if (mayResend && wasClosedAsIdle(outcome)) {
        this.#recorder.addClosedIdle();
        connection.destroy();
        connection = new HttpConnection(target);
        outcome = await connection.send(request, requestTimeout);
      }
      const at = performance.now();
      if (outcome.kind === "answer") {
        this.#recorder.addSuccess({
          client: name,
          scheduledAt,
          sentAt: sent,
          endedAt: at,
          server: outcome.server,
        });
      } else {
        const { failure, detail, server } = outcome;
        this.#recorder.addFailure({
          client: name,
          scheduledAt,
          sentAt: sent,
          endedAt: at,
          failure,
          detail,
          server,
        });
      }
      if (outcome.kind === "loss" || !keepAlive || outcome.willClose) {
        connection.destroy();
        connection = undefined;
        // Back off, or a client whose connections are refused would send thousands of requests per
        // second.
        if (outcome.kind === "loss" && pace === undefined) await this.#sleepUntil(at + 20);
      }
    }
    connection?.destroy();
  }

  /** The position also shifts the first pause, so that browsers with the same pauses do not move in step. */
  async #pause(position: number, round: number): Promise<void> {
    const now = performance.now();
    this.#pausedSince.set(position, now);
    const length = browserPauses[(position + round) % browserPauses.length] ?? 0;
    await this.#sleepUntil(now + (round === 0 ? (position * 137) % length : length));
  }

  async #sleepUntil(time: number): Promise<void> {
    const remaining = time - performance.now();
    if (remaining > 0)
      await sleep(remaining, undefined, { signal: this.#abort.signal }).catch(() => {});
    else await waitForPoll();
  }
}

/** Returns true if the peer closed a waiting connection, or timed it out, without taking the request. */
function wasClosedAsIdle(outcome: RequestOutcome): boolean {
  if (outcome.kind === "answer") return false;
  return ["reused", "read", "write"].includes(outcome.failure) || outcome.detail === "status 408";
}

/** Waits for the event loop's poll phase, so that a FIN that has already arrived is noticed. */
async function waitForPoll(): Promise<void> {
  // The first tick may still be in the event loop iteration that delivered the response.
  await nextTurn();
  await nextTurn();
}
