import { HttpConnection, type RequestOutcome } from "../../traffic/support/http-connection.ts";
import { browserClients, LoadGenerator } from "../../traffic/support/load-client.ts";

export interface TrafficOptions {
  readonly target: { readonly host: string; readonly port: number };
  /** The path of the site's longest request. All other requests go to `/`. */
  readonly longPath: string;
  /** Time in ms after which a request counts as lost. */
  readonly requestTimeout: number;
}

interface RequestCounts {
  readonly total: number;
  /** The reason for each failure. */
  readonly lost: readonly string[];
}

export interface TrafficReport {
  readonly short: RequestCounts;
  readonly long: RequestCounts;
}

/** Bounds the traffic to ten minutes of long requests if it is never stopped. */
const maxLongRequests = 600;

/**
 * Short requests from several kinds of client, and one long request per second. The long requests
 * overlap, so every server has some in flight whenever it is stopped. Nothing here depends on Vitest
 * or on a particular site.
 */
export class SiteTraffic {
  readonly #short: LoadGenerator;
  readonly #long: Promise<RequestOutcome>[] = [];
  readonly #timer: NodeJS.Timeout;

  constructor({ target, longPath, requestTimeout }: TrafficOptions) {
    const clients = { fresh: 2, kept: 2, post: 2, ...browserClients };
    this.#short = LoadGenerator.start({ target, clients, rate: 20, requestTimeout });
    const host = `${target.host}:${target.port}`;
    const request = { method: "GET", path: longPath, host, keepAlive: false } as const;
    this.#timer = setInterval(() => {
      const connection = new HttpConnection(target);
      this.#long.push(connection.send(request, requestTimeout).finally(() => connection.destroy()));
      if (this.#long.length >= maxLongRequests) void this.stop();
    }, 1_000);
  }

  /** Stops sending, and waits for the requests in flight. */
  async stop(): Promise<TrafficReport> {
    clearInterval(this.#timer);
    const [short, long] = await Promise.all([this.#short.stop(), Promise.all(this.#long)]);
    const longFailures = long.filter((outcome) => outcome.kind === "loss");
    return {
      short: { total: short.total, lost: short.lost.map(({ detail }) => detail) },
      long: { total: long.length, lost: longFailures.map(({ detail }) => detail) },
    };
  }
}
