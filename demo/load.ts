import { Agent, type RequestOptions, request } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type { Instant, Millis } from "../src/base/units.ts";

/** Timeout after which a request counts as lost. */
const requestTimeout: Millis = 5_000;

interface LoadOptions {
  readonly ip: string;
  readonly port: number;
  /** Number of clients that open a new connection for each request. */
  readonly newConnectionClients: number;
  /** Number of clients that use keep-alive connections. */
  readonly keepAliveClients: number;
  /** Average delay between a response and the client's next request. */
  readonly pause: Millis;
  readonly onOutcome: (outcome: RequestOutcome) => void;
}

/** The result and timing of one request. */
export type RequestOutcome = {
  readonly startedAt: Instant;
  readonly duration: Millis;
} & RequestResult;

type RequestResult =
  | { readonly kind: "succeeded"; readonly by: string }
  | { readonly kind: "lost"; readonly reason: string };

/**
 * Generates HTTP load. Clients never retry, so every failure counts as a lost request. Like real
 * clients, they check that a keep-alive connection is still open before reusing it. Every fourth
 * request is a POST, which a balancer must not retry either.
 *
 * Returns a function that stops the load and resolves when all in-flight requests have finished.
 */
export function startLoad(options: LoadOptions): () => Promise<void> {
  const { newConnectionClients, ip: host, keepAliveClients, onOutcome, pause, port } = options;
  let running = true;
  const clients = Array.from(
    { length: newConnectionClients + keepAliveClients },
    async (_, index) => {
      const agent = new Agent({ keepAlive: index >= newConnectionClients, maxSockets: 1 });
      for (let requestNumber = 1; running; requestNumber += 1) {
        const startedAt = performance.now();
        const method = requestNumber % 4 === 0 ? "POST" : "GET";
        const result = await sendRequest({ host, port, agent, method });
        onOutcome({ ...result, startedAt, duration: performance.now() - startedAt });
        await sleep(pause * (0.5 + Math.random()));
      }
      agent.destroy();
    },
  );
  return async () => {
    running = false;
    await Promise.all(clients);
  };
}

function sendRequest(options: RequestOptions): Promise<RequestResult> {
  const lost = (reason: string): RequestResult => ({
    kind: "lost",
    reason: `${options.method} ${reason}`,
  });
  return requestOnce(options, requestTimeout).then(
    ({ body, status }) =>
      status === 200 ? { kind: "succeeded", by: body.trim() } : lost(`status ${status}`),
    (error: NodeJS.ErrnoException) => lost(error.code ?? error.message),
  );
}

/** Sends one request and reads the whole response. Rejects after `timeout`. */
export function requestOnce(options: RequestOptions, timeout: Millis) {
  return new Promise<{ status: number | undefined; body: string }>((resolve, reject) => {
    const clientRequest = request(options, (response) => {
      text(response).then((body) => resolve({ status: response.statusCode, body }), reject);
    });
    const timer = setTimeout(() => clientRequest.destroy(new Error("timed out")), timeout);
    clientRequest.on("error", reject).once("close", () => clearTimeout(timer));
    clientRequest.end(options.method === "POST" ? "a few bytes" : undefined);
  });
}

/** Counts responses by node and failures by reason. */
export class RequestTally {
  /** Response count per web node. */
  readonly responsesByNode = new Map<string, number>();
  /** Failure count per distinct reason. */
  readonly lostByReason = new Map<string, number>();
  succeeded = 0;
  lost = 0;
  slowest: Millis = 0;

  add(outcome: RequestOutcome): void {
    this.slowest = Math.max(this.slowest, outcome.duration);
    this[outcome.kind] += 1;
    const [counts, key] =
      outcome.kind === "succeeded"
        ? [this.responsesByNode, outcome.by]
        : [this.lostByReason, outcome.reason];
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }
}
