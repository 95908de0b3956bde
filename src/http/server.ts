import { chmodSync, lstatSync, rmSync } from "node:fs";
import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerResponse,
  STATUS_CODES,
} from "node:http";
import type { Socket } from "node:net";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { isMainThread } from "node:worker_threads";
import { formatHostPort } from "../base/address.js";
import { OperatorError, reasonOf } from "../base/errors.js";
import { lateModule } from "../base/late-module.js";
import { Places } from "../base/places.js";
import { systemFault } from "../base/system-texts.js";
import type { AnswerRequest, AppParts } from "./app.js";
import { HttpConnection, type Unsent } from "./connection.js";
import { feedEvents } from "./event-feed.js";
import { EventLog } from "./event-log.js";
import { EventStreams } from "./event-streams.js";
import type { HttpHost } from "./host.js";
import { type HttpLimits, httpLimits } from "./host.js";
import { Refusal } from "./refusal.js";

export type HttpAddress =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "unix"; readonly path: string };

export interface HttpServerOptions {
  readonly limits?: Partial<HttpLimits>;
  /** The file of the page, instead of that of the bundle. */
  readonly page?: URL;
  /** For tests: loads what answers requests. */
  readonly load?: () => Promise<{ readonly openApp: (parts: AppParts) => AnswerRequest }>;
}

/** For metrics. */
export interface HttpFigures {
  readonly connections: number;
  /** Event streams that are open. */
  readonly streams: number;
  /** Event streams whose reader was too slow. */
  readonly streamsCut: number;
  /** Answers by the first digit of their status: `2xx`. */
  readonly answers: Readonly<Record<string, number>>;
}

/**
 * The agent's HTTP server. Until the first request comes, nothing is loaded of what answers it: on most
 * machines none ever comes, and Hono with its adapter takes 4 MB.
 */
export class HttpServer {
  readonly #host: HttpHost;
  readonly #limits: HttpLimits;
  readonly #page: URL | undefined;
  readonly #log: EventLog;
  readonly #streams: EventStreams;
  readonly #turns: Turns;
  readonly #unsent: Unsent = { bytes: 0 };
  readonly #answers: Record<string, number> = {};
  readonly #connections = new Map<Socket, HttpConnection>();
  readonly #servers: Server[] = [];
  readonly #endFeed: () => void;
  readonly #load: NonNullable<HttpServerOptions["load"]>;
  #app: Promise<AnswerRequest> | undefined;

  /** `connections`: as many may be open at each address. */
  constructor(host: HttpHost, connections: number, options: HttpServerOptions = {}) {
    this.#host = host;
    this.#limits = { ...httpLimits(connections), ...options.limits };
    this.#page = options.page;
    this.#load = options.load ?? (() => lateModule(() => import("./app.js")));
    this.#log = new EventLog(this.#limits.eventBytes);
    this.#streams = new EventStreams(this.#log, this.#limits);
    this.#turns = new Turns(this.#limits.waiting);
    this.#endFeed = feedEvents(host, this.#log, () => this.#streams.wake());
  }

  get figures(): HttpFigures {
    const { cut, size } = this.#streams;
    const connections = this.#connections.size;
    return { connections, streams: size, streamsCut: cut, answers: { ...this.#answers } };
  }

  /** Resolves with the address as it is: the port may have been left open. Throws {@link OperatorError}. */
  async listen(address: HttpAddress): Promise<string> {
    const limits = this.#limits;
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
      places.hear(incoming.socket);
      this.#take(incoming, outgoing);
    });
    server.on("clientError", (error, socket) => answerClientError(error, socket));
    const where = await open(server, address);
    server.on("error", (error) => {
      this.#host.log.error({ reason: reasonOf(error) }, "http client could not be accepted");
    });
    this.#servers.push(server);
    return where;
  }

  /** Ends all event streams, and all else once it is answered or after a while. */
  async close(): Promise<void> {
    this.#endFeed();
    const closed = this.#servers.map(
      (server) => new Promise<void>((resolve) => server.close(() => resolve())),
    );
    this.#streams.close();
    for (const server of this.#servers) server.closeIdleConnections();
    const limit = setTimeout(() => {
      for (const server of this.#servers) server.closeAllConnections();
    }, this.#limits.closeTimeout);
    await Promise.all(closed);
    clearTimeout(limit);
  }

  #placesFor(address: HttpAddress): Places<Socket> {
    const { connections } = this.#limits;
    return new Places({
      limit: connections,
      mayGo: (socket) => this.#connections.get(socket)?.open === 0,
      end: (socket) => socket.destroy(),
      full: () => {
        const at =
          address.kind === "unix" ? address.path : formatHostPort(address.host, address.port);
        this.#host.log.warn({ at, connections }, "too many http clients, idle ones are closed");
      },
    });
  }

  #accept(socket: Socket, isTrusted: boolean, places: Places<Socket>): void {
    if (!places.take(socket)) {
      socket.destroy();
      return;
    }
    this.#connections.set(socket, new HttpConnection(socket, isTrusted, this.#unsent));
    socket.once("close", () => {
      this.#connections.delete(socket);
      places.leave(socket);
    });
  }

  #take(incoming: IncomingMessage, outgoing: ServerResponse): void {
    const { socket } = incoming;
    const connection = this.#connections.get(socket);
    if (connection === undefined || socket.destroyed) return;
    connection.open += 1;
    if (connection.open > this.#limits.pipelined) {
      socket.destroy();
      return;
    }
    outgoing.once("close", () => {
      connection.open -= 1;
      const first = `${String(outgoing.statusCode)[0]}xx`;
      this.#answers[first] = (this.#answers[first] ?? 0) + 1;
    });
    const isTaken = this.#turns.take(() => void this.#answer(incoming, outgoing, connection));
    if (!isTaken) socket.destroy();
  }

  async #answer(
    incoming: IncomingMessage,
    outgoing: ServerResponse,
    connection: HttpConnection,
  ): Promise<void> {
    try {
      this.#app ??= this.#loadApp();
      const answer = await this.#app;
      if (!incoming.socket.destroyed) answer(incoming, outgoing, connection);
    } catch (thrown) {
      this.#app = undefined;
      // The files were replaced, as by an upgrade, while the agent ran: its members need not suffer.
      this.#host.log.error({ reason: reasonOf(thrown) }, "http request failed");
      const { body, status } = new Refusal(500, "the agent failed to answer", "Restart it.");
      outgoing.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
    }
  }

  async #loadApp(): Promise<AnswerRequest> {
    const { openApp } = await this.#load();
    return openApp({
      host: this.#host,
      limits: this.#limits,
      log: this.#log,
      streams: this.#streams,
      page: this.#page,
    });
  }
}

/** Resolves with where it listens. */
async function open(server: Server, address: HttpAddress): Promise<string> {
  if (address.kind === "unix") {
    const { path } = address;
    await yieldStaleSocket(path);
    await withPrivateUmask(() => listening(server, { path }, `unix ${path}`));
    chmodSync(path, 0o600);
    return `unix:${path}`;
  }
  const { host, port } = address;
  await listening(server, { host, port }, `tcp ${formatHostPort(host, port)}`);
  const bound = server.address();
  const actual = typeof bound === "object" && bound !== null ? bound.port : port;
  return formatHostPort(host, actual);
}

function listening(server: Server, where: object, name: string): Promise<void> {
  return new Promise<void>((resolve, reject) => {
    const refuse = (error: Error): void => {
      reject(new OperatorError(`listen ${name}: bind: ${systemFault(error)}`, { cause: error }));
    };
    server.once("error", refuse);
    server.listen(where, () => {
      server.off("error", refuse);
      resolve();
    });
  });
}

/** What is no HTTP, too large, or too slow: answered in the form of all other refusals, if possible. */
function answerClientError(error: NodeJS.ErrnoException, socket: Duplex): void {
  if (!socket.writable || error.code === "ECONNRESET" || error.code === "EPIPE") {
    socket.destroy();
    return;
  }
  const { body, status } = refusalOf(error.code);
  const text = JSON.stringify(body);
  const head = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}`,
    "Connection: close",
    "Content-Type: application/json",
    `Content-Length: ${Buffer.byteLength(text)}`,
  ];
  socket.end(`${head.join("\r\n")}\r\n\r\n${text}`, () => socket.destroy());
}

function refusalOf(code: string | undefined): Refusal {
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
 * Starts one piece of work in each turn of the event loop: however many requests come in one packet,
 * gossip is heard between any two.
 */
class Turns {
  /** At most `limit`. */
  readonly #waiting: (() => void)[] = [];
  readonly #limit: number;

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** False if too much waits already. */
  take(work: () => void): boolean {
    if (this.#waiting.length >= this.#limit) return false;
    this.#waiting.push(work);
    if (this.#waiting.length === 1) setImmediate(() => this.#next());
    return true;
  }

  #next(): void {
    const [work] = this.#waiting;
    try {
      work?.();
    } finally {
      this.#waiting.shift();
      // What is set here runs in the next turn, after sockets were read.
      if (this.#waiting.length > 0) setImmediate(() => this.#next());
    }
  }
}

/** Removes the socket of a process that ended without doing so. Throws {@link OperatorError} if it is in use. */
async function yieldStaleSocket(path: string): Promise<void> {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return;
  if (!found.isSocket()) {
    throw new OperatorError(`listen unix ${path}: there is something else that is no socket`);
  }
  if (await answers(path)) {
    throw new OperatorError(`listen unix ${path}: another process listens there`);
  }
  rmSync(path, { force: true });
}

/**
 * Runs what begins at once to listen, so that nobody else may connect even before rights could be set.
 * Other threads than the first cannot have that.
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
  return new Promise((resolve) => {
    const socket = connect(path);
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", (error: NodeJS.ErrnoException) => {
      resolve(error.code !== "ECONNREFUSED" && error.code !== "ENOENT");
    });
  });
}
