import { createServer, type Server, type Socket } from "node:net";
import { formatHostPort } from "../base/address.js";
import { reasonOf } from "../base/errors.js";
import { Places } from "../base/places.js";
import type { Millis } from "../base/units.js";
import type { RpcApi } from "./api.js";
import { type RpcCounters, type RpcHost, type RpcLimits, rpcLimits } from "./host.js";
import { bind, clientIp, tokenCheck } from "./listener.js";
import { socketOptions } from "./messages.js";
import { Session } from "./session.js";

/** The server logs so many clients in a row at info, then one per interval; the others at debug. */
const maxLogCredit = 20;
const logInterval: Millis = 60_000;

export interface RpcServerOptions extends Pick<RpcHost, "log" | "onLeft"> {
  /** The token that clients must send; empty: none is needed. */
  readonly authKey: string;
  readonly limits?: Partial<RpcLimits>;
}

/** Serves {@link RpcApi} to clients of Serf's RPC. */
export class RpcServer {
  readonly counters: RpcCounters = { accepted: 0, refused: 0, requests: 0, droppedRecords: 0 };
  readonly #host: RpcHost;
  readonly #server: Server;
  /** At most `limits.connections`. */
  readonly #sessions = new Map<Socket, Session>();
  /** A client that has neither shaken hands nor shown the token makes way for others. */
  readonly #places: Places<Socket>;
  /** How many clients may still be logged at info, see {@link logInterval}; at most {@link maxLogCredit}. */
  #logCredit = maxLogCredit;
  #loggedAt = 0;

  constructor(api: RpcApi, options: RpcServerOptions) {
    const { authKey, log, onLeft } = options;
    const limits = { ...rpcLimits, ...options.limits };
    const isToken = tokenCheck(authKey);
    this.#host = { api, log, limits, isToken, onLeft, counters: this.counters };
    // A client may close its half at once, as `leave` of node-serf does, and still wants its answers.
    this.#server = createServer({ allowHalfOpen: true, ...socketOptions });
    this.#places = new Places({
      limit: limits.connections,
      mayGo: (socket) => this.#sessions.get(socket)?.isAdmitted !== true,
      end: (socket) => socket.destroy(),
      full: () => {
        const facts = { connections: limits.connections };
        log.warn(facts, "too many rpc clients, refusing further ones");
      },
    });
    this.#server.on("connection", (socket) => this.#accept(socket));
  }

  /** Clients that are connected. */
  get connections(): number {
    return this.#sessions.size;
  }

  /** Resolves with the port that is listened on. Throws OperatorError if the address cannot be had. */
  async listen(host: string, port: number): Promise<number> {
    const bound = await bind(this.#server, { host, port });
    this.#server.on("error", (error) => {
      this.#host.log.error({ reason: reasonOf(error) }, "rpc client could not be accepted");
    });
    return bound;
  }

  /** Stops listening and ends all connections, after what was sent to them has left (or did not). */
  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const session of this.#sessions.values()) session.finish();
    await closed;
  }

  #accept(socket: Socket): void {
    if (!this.#places.take(socket)) {
      this.counters.refused += 1;
      socket.on("error", () => {});
      socket.destroy();
      return;
    }
    const client = formatHostPort(clientIp(socket), socket.remotePort ?? 0);
    this.counters.accepted += 1;
    this.#logClient(client);
    const session = new Session(socket, client, this.#host);
    this.#sessions.set(socket, session);
    socket.on("close", () => {
      this.#sessions.delete(socket);
      this.#places.leave(socket);
    });
    void session.run();
  }

  /** Health checks come every few seconds for as long as the agent lives. */
  #logClient(client: string): void {
    const now = performance.now();
    const regained = (now - this.#loggedAt) / logInterval;
    this.#logCredit = Math.min(this.#logCredit + regained, maxLogCredit);
    this.#loggedAt = now;
    const hasCredit = this.#logCredit >= 1;
    if (hasCredit) this.#logCredit -= 1;
    this.#host.log[hasCredit ? "info" : "debug"]({}, `Accepted client: ${client}`);
  }
}
