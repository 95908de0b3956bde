import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Context } from "hono";
import type { EventLog } from "./event-log.js";
import type { EventStreams } from "./event-streams.js";
import type { HttpHost, HttpLimits } from "./host.js";

/** What one client has under way. */
export interface HttpConnection {
  /** True for a Unix socket: a client that may open it may do everything. */
  readonly isTrusted: boolean;
  /** Requests without an answer, or with one that is not sent. */
  open: number;
  /** Of large answers that the client has not taken. */
  unsentBytes: number;
}

/** What all requests to one server share. */
export interface Site {
  readonly host: HttpHost;
  readonly limits: HttpLimits;
  readonly events: EventLog;
  readonly streams: EventStreams;
  /** At most `limits.connections` for each address. */
  readonly connections: Map<Socket, HttpConnection>;
  /** The file of the page; undefined: the bundle's. */
  readonly page: URL | undefined;
  /** Queries that are under way. */
  queries: number;
}

/** One request and its answer. */
export interface Exchange {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly connection: HttpConnection;
  readonly site: Site;
}

export type HttpEnv = { readonly Bindings: Exchange };
export type HttpContext = Context<HttpEnv>;

/** Answers up to this size do not count as unsent. */
const smallBytes = 4_096;

export function json(c: HttpContext, value: unknown, status: 200 | 503 = 200): Response {
  return textual(c, JSON.stringify(value), "application/json", status);
}

export function textual(c: HttpContext, text: string, type: string, status: 200 | 503): Response {
  const { connection, outgoing } = c.env;
  const bytes = Buffer.byteLength(text);
  if (bytes > smallBytes) {
    connection.unsentBytes += bytes;
    outgoing.once("close", () => {
      connection.unsentBytes -= bytes;
    });
  }
  return c.body(text, status, { "content-type": type, "content-length": String(bytes) });
}
