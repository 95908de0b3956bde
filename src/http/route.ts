import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Context } from "hono";
import type { EventLog } from "./event-log.js";
import type { EventStreams } from "./event-streams.js";
import type { HttpHost, HttpLimits } from "./host.js";
import { type ParameterTable, ref, response, type Schema } from "./schema.js";

/** What one client has under way. */
interface HttpConnection {
  /** True for a Unix socket: a client that may open it may do everything. */
  readonly isTrusted: boolean;
  /** Requests without an answer, or with one that is not sent. */
  open: number;
  /** Of large answers that the client has not taken. */
  unsentBytes: number;
}

/** What all requests to one server share. */
export interface HttpSite {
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
export interface HttpExchange {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly connection: HttpConnection;
  readonly site: HttpSite;
}

export type HttpEnv = { readonly Bindings: HttpExchange };
export type RouteContext = Context<HttpEnv>;

/** One thing that clients can ask for: the server answers by it, and openapi.ts documents it. */
export interface Route<Given = Record<string, unknown>> {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly operationId: string;
  readonly summary: string;
  /** With a table, the route refuses all other parameters; without, it ignores them. */
  readonly parameters?: ParameterTable<Given>;
  /** What the headers that it reads mean, by name. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly takes?: Schema;
  readonly gives: Schema;
  /** Its responses by status, beyond those that follow from the fields above. */
  readonly alsoGives?: Readonly<Record<number, Schema>>;
  /** Throws Refusal or OperatorError. */
  answer(c: RouteContext, given: Partial<Given>): Response | Promise<Response>;
}

type Rest<Given> = Omit<Route<Given>, "method" | "path" | "operationId">;

export function get<Given = Record<never, never>>(
  path: string,
  operationId: string,
  rest: Rest<Given>,
): Route<Given> {
  return { method: "GET", path, operationId, ...rest };
}

export function post(path: string, operationId: string, rest: Rest<Record<never, never>>): Route {
  return { method: "POST", path, operationId, ...rest };
}

/** The server answers these however much clients have not taken: they are small, and machines watch them. */
export const alwaysAnswered = ["/healthz", "/readyz"];

export const missing = { 404: response("There is no such thing.", ref("Error")) };

/** Answers up to this size do not count as unsent. */
const smallBytes = 4_096;

export function json(c: RouteContext, value: unknown, status: 200 | 503 = 200): Response {
  return textual(c, JSON.stringify(value), "application/json", status);
}

export function textual(c: RouteContext, text: string, type: string, status: 200 | 503): Response {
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
