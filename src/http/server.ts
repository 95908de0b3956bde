import { once } from "node:events";
import { chmodSync, lstatSync, rmSync } from "node:fs";
import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerResponse,
  STATUS_CODES,
} from "node:http";
import { connect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { isMainThread } from "node:worker_threads";
import { formatHostPort } from "../base/address.js";
import { errorMessage, OperatorError } from "../base/errors.js";
import { lazyImport } from "../base/late-module.js";
import { ConnectionLimiter } from "../base/places.js";
import { bind } from "../rpc/listener.js";
import type { openApp } from "./app.js";
import { EventLog } from "./event-log.js";
import { EventStreams } from "./event-streams.js";
import { type HttpHost, type HttpLimits, httpLimits } from "./host.js";
import { Refusal } from "./refusal.js";
import type { HttpExchange, HttpSite } from "./route.js";

export type HttpAddress =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "unix"; readonly path: string };

export interface HttpServerOptions {
  readonly limits?: Partial<HttpLimits>;
  /** Path of the dashboard page. Defaults to the bundled one. */
  readonly page?: URL;
  /** Overrides the lazy import of the request handler, for tests. */
  readonly load?: () => Promise<{ readonly openApp: typeof openApp }>;
}

/**
 * The agent's HTTP server. The request handler is loaded on the first request, because most agents
 * never receive one and Hono with its adapter uses 4 MB.
 */
export class HttpServer {
  readonly #site: HttpSite;
  /** Requests waiting to be handled. Holds at most `limits.waiting`. */
  readonly #waiting: HttpExchange[] = [];
  readonly #answers: Record<string, number> = {};
  readonly #servers: Server[] = [];
  readonly #subscriptions: readonly (() => void)[];
  readonly #load: NonNullable<HttpServerOptions["load"]>;
  #app: Promise<ReturnType<typeof openApp>> | undefined;

  /** `connections` is the connection limit per listen address. */
  constructor(host: HttpHost, connections: number, options: HttpServerOptions = {}) {
    const { load = () => lazyImport(() => import("./app.js")), page } = options;
    const limits = { ...httpLimits(connections), ...options.limits };
    const events: EventLog = new EventLog(limits.eventBytes, () => streams.wake());
    const streams = new EventStreams(events, limits);
    this.#site = { host, limits, events, streams, connections: new Map(), page, queries: 0 };
    this.#load = load;
    this.#subscriptions = [
      host.api.subscribe("*", (record) => events.noteRecord(record, host)),
      host.follow((entry) => events.noteEntry(entry)),
    ];
  }

  /**
   * Values for the metrics endpoint. `streamsCut` counts streams closed for stalling, and `answers`
   * counts responses by status class, such as `2xx`.
   */
  get figures() {
    const { cut, size } = this.#site.streams;
    const connections = this.#site.connections.size;
    return { connections, streams: size, streamsCut: cut, answers: { ...this.#answers } };
  }

  /**
   * Starts listening and resolves with the bound address, including an ephemeral port. Throws
   * {@link OperatorError} on failure.
   */
  async listen(address: HttpAddress): Promise<string> {
    const { host, limits } = this.#site;
    const server = createServer({
      maxHeaderSize: limits.headerBytes,
      headersTimeout: limits.headersTimeout,
      requestTimeout: limits.requestTimeout,
      keepAliveTimeout: limits.keepAliveTimeout,
      connectionsCheckingInterval: Math.ceil(limits.headersTimeout / 4),
      noDelay: true,
    });
    server.timeout = limits.idleTimeout;
    const places = this.#placesFor(address);
    server.on("connection", (socket) => this.#accept(socket, address.kind === "unix", places));
    server.on("request", (incoming, outgoing) => {
      places.touch(incoming.socket);
      this.#take(incoming, outgoing);
    });
    server.on("clientError", answerClientError);
    const where = await listenAt(server, address);
    server.on("error", (error) => {
      host.log.error({ reason: errorMessage(error) }, "http client could not be accepted");
    });
    this.#servers.push(server);
    return where;
  }

  /**
   * Ends all event streams, then waits up to `closeTimeout` for in-flight requests before closing
   * their connections.
   */
  async close(): Promise<void> {
    for (const end of this.#subscriptions) end();
    const closed = this.#servers.map(
      (server) => new Promise<void>((resolve) => server.close(() => resolve())),
    );
    this.#site.streams.close();
    for (const server of this.#servers) server.closeIdleConnections();
    const limit = setTimeout(() => {
      for (const server of this.#servers) server.closeAllConnections();
    }, this.#site.limits.closeTimeout);
    await Promise.all(closed);
    clearTimeout(limit);
  }

  #placesFor(address: HttpAddress): ConnectionLimiter<Socket> {
    const { host, limits } = this.#site;
    const at = address.kind === "unix" ? address.path : formatHostPort(address.host, address.port);
    const facts = { at, connections: limits.connections };
    return new ConnectionLimiter({
      limit: limits.connections,
      canEvict: (socket) => this.#site.connections.get(socket)?.open === 0,
      evict: (socket) => socket.destroy(),
      onFull: () => host.log.warn(facts, "too many http clients, idle ones are closed"),
    });
  }

  #accept(socket: Socket, isTrusted: boolean, places: ConnectionLimiter<Socket>): void {
    if (!places.admit(socket)) {
      socket.destroy();
      return;
    }
    this.#site.connections.set(socket, { isTrusted, open: 0, unsentBytes: 0 });
    socket.once("close", () => {
      this.#site.connections.delete(socket);
      places.release(socket);
    });
  }

  #take(incoming: IncomingMessage, outgoing: ServerResponse): void {
    const { socket } = incoming;
    const connection = this.#site.connections.get(socket);
    if (connection === undefined || socket.destroyed) return;
    connection.open += 1;
    if (connection.open > this.#site.limits.pipelined) {
      socket.destroy();
      return;
    }
    outgoing.once("close", () => {
      connection.open -= 1;
      const first = `${String(outgoing.statusCode)[0]}xx`;
      this.#answers[first] = (this.#answers[first] ?? 0) + 1;
    });
    if (this.#waiting.length >= this.#site.limits.waiting) {
      socket.destroy();
      return;
    }
    this.#waiting.push({ incoming, outgoing, connection, site: this.#site });
    if (this.#waiting.length === 1) setImmediate(() => void this.#answerNext());
  }

  /**
   * Handles one request per event loop iteration, so that a burst of requests cannot starve gossip.
   */
  async #answerNext(): Promise<void> {
    const exchange = this.#waiting.shift();
    if (exchange === undefined) return;
    if (this.#waiting.length > 0) setImmediate(() => void this.#answerNext());
    const { incoming, outgoing, site } = exchange;
    try {
      this.#app ??= this.#load().then((loaded) => loaded.openApp(site));
      const answer = await this.#app;
      if (!incoming.socket.destroyed) answer(exchange);
    } catch (thrown) {
      this.#app = undefined;
      // The import can fail if an upgrade replaced the files under a running agent. That must not
      // take the agent down.
      site.host.log.error({ reason: errorMessage(thrown) }, "http request failed");
      const { body, status } = new Refusal(500, "the agent failed to answer", "Restart it.");
      outgoing.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
    }
  }
}

/** Binds `server` and resolves with the formatted address. */
async function listenAt(server: Server, address: HttpAddress): Promise<string> {
  if (address.kind === "unix") {
    const { path } = address;
    await yieldStaleSocket(path);
    await withPrivateUmask(() => bind(server, { path }));
    chmodSync(path, 0o600);
    return `unix:${path}`;
  }
  const { host, port } = address;
  return formatHostPort(host, await bind(server, { host, port }));
}

/**
 * Sends the standard JSON error for a malformed, oversized or timed-out request, if the socket is
 * still writable.
 */
function answerClientError(error: NodeJS.ErrnoException, socket: Duplex): void {
  if (!socket.writable || error.code === "ECONNRESET" || error.code === "EPIPE") {
    socket.destroy();
    return;
  }
  const { body, status } = clientErrorRefusal(error.code);
  const text = JSON.stringify(body);
  const head = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}`,
    "Connection: close",
    "Content-Type: application/json",
    `Content-Length: ${Buffer.byteLength(text)}`,
  ];
  socket.end(`${head.join("\r\n")}\r\n\r\n${text}`, () => socket.destroy());
}

function clientErrorRefusal(code: string | undefined): Refusal {
  switch (code) {
    case "HPE_HEADER_OVERFLOW":
      return new Refusal(431, "the headers of the request are too long");
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return new Refusal(408, "the request was not complete in time");
    default:
      return new Refusal(400, "the request is no HTTP that is understood here");
  }
}

/**
 * Removes a socket file left by a dead process. Throws {@link OperatorError} if the path is in use.
 */
async function yieldStaleSocket(path: string): Promise<void> {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return;
  if (!found.isSocket()) {
    throw new OperatorError(`listen unix ${path}: there is something else that is no socket`, {
      code: "GOSSIPD_ERR_LISTEN_FAILED",
    });
  }
  if (await answers(path)) {
    throw new OperatorError(`listen unix ${path}: another process listens there`, {
      code: "GOSSIPD_ERR_ADDRESS_IN_USE",
    });
  }
  rmSync(path, { force: true });
}

/**
 * Calls `listen` with a restrictive umask, so that no other user can connect before the socket's
 * mode is set. `listen` must bind synchronously. Worker threads cannot set the umask and skip it.
 */
function withPrivateUmask<T>(begin: () => T): T {
  if (!isMainThread) return begin();
  const before = process.umask(0o177);
  try {
    return begin();
  } finally {
    process.umask(before);
  }
}

function answers(path: string): Promise<boolean> {
  const socket = connect(path);
  const mayBeInUse = ({ code }: NodeJS.ErrnoException) =>
    code !== "ECONNREFUSED" && code !== "ENOENT";
  return once(socket, "connect")
    .then(() => true, mayBeInUse)
    .finally(() => socket.destroy());
}
