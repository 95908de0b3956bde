import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { type Address, formatAddress, formatIp } from "../../../base/cluster/address.ts";
import { isUnspecifiedIp } from "../../../base/cluster/ip-ranges.ts";
import { OperatorError } from "../../../base/errors.ts";
import type { StructuredLogger } from "../../../base/log.ts";
import { classifyListenError, getErrnoCode } from "../../../base/system-errors.ts";
import type { Bytes } from "../../../base/units.ts";
import type { StreamId } from "../../../swim/host.ts";
import { ConnectionLimiter } from "../../../system/network/connection-limiter.ts";
import { describeSystemError } from "../../../system/system-errors.ts";
import type { ConnectionLimits } from "./connection-limits.ts";
import { IpStringCache } from "./ip-string-cache.ts";

/** Maximum time for a closed stream to flush its pending writes. */
const flushTimeout = 10_000;

/** The address that a listener is bound to. */
export interface BoundAddress {
  /** The host in the form that Node.js sockets accept. */
  readonly host: string;
  readonly port: number;
  /** Whether the socket is dual-stack. */
  readonly dual: boolean;
}

/** Callbacks that deliver stream events to the protocol core. */
export interface TcpStreamCallbacks {
  /** Called for an inbound connection. Returning undefined rejects it. */
  accept(from: Address): StreamId | undefined;
  /** Called when an outbound connection is established. */
  connected(stream: StreamId, localPort: number | undefined): void;
  receive(stream: StreamId, chunk: Bytes): void;
  /**
   * Called when a stream ends. An undefined `reason` means a clean EOF from the peer. See {@link
   * Swim.streamClosed} for `refused`.
   */
  closed(stream: StreamId, reason: string | undefined, refused?: boolean): void;
}

/**
 * Limits on inbound and outbound gossip connections. Connections that are still closing count
 * towards them.
 */
export type TcpLimits = Pick<ConnectionLimits, "gossip" | "dialled">;

/**
 * The TCP side of the gossip transport. Each stream of the protocol core maps to one connection.
 */
export class TcpStreamTransport {
  /** The streams that the protocol core considers open. */
  readonly #open = new Map<StreamId, Socket>();
  /** All sockets, including closed streams that are still flushing. */
  readonly #sockets = new Set<Socket>();
  readonly #server: Server;
  readonly #ipCache: IpStringCache;
  readonly #limits: TcpLimits;
  /**
   * Limits inbound connections. Any connection without pending writes can be evicted, so that
   * unauthenticated clients cannot lock out peers by holding connections open.
   */
  readonly #limiter: ConnectionLimiter<Socket>;
  readonly bound: BoundAddress;
  #handler: TcpStreamCallbacks | undefined;
  /** The connections that wait for {@link start}, within the limit for the gossip port. */
  #early: Socket[] | undefined = [];
  #outbound = 0;

  private constructor(
    server: Server,
    bound: BoundAddress,
    limits: TcpLimits,
    log: StructuredLogger,
  ) {
    this.#server = server;
    this.#limits = limits;
    this.#limiter = new ConnectionLimiter({
      limit: limits.gossip,
      canEvict: (socket) => socket.writableLength === 0,
      evict: (socket) => socket.destroy(),
      onFull: () => {
        const fields = { connections: limits.gossip };
        log.warn(fields, "too many connections to the gossip port; closing idle connections");
      },
    });
    this.bound = bound;
    this.#ipCache = new IpStringCache(bound.dual);
    server.on("connection", (socket) => this.#accept(socket));
    server.on("error", (error) => {
      log.error({ reason: describeSystemError(error) }, "failed to accept TCP connection");
    });
  }

  /**
   * Listens on `address`. As in Go, a wildcard address is dual-stack if the host supports it.
   * Throws {@link OperatorError}.
   */
  static async listen(
    address: Address,
    limits: TcpLimits,
    log: StructuredLogger,
  ): Promise<TcpStreamTransport> {
    const isWildcard = isUnspecifiedIp(address.ip);
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    const hosts =
      isWildcard && address.ip.length === 4 ? ["::", "0.0.0.0"] : [formatIp(address.ip)];
    let failure: unknown;
    for (const host of hosts) {
      try {
        await once(server.listen({ host, port: address.port, exclusive: true }), "listening");
        const { port } = server.address() as AddressInfo;
        const dual = isWildcard && host === "::";
        return new TcpStreamTransport(server, { host, port, dual }, limits, log);
      } catch (error) {
        failure = error;
        if (!["EAFNOSUPPORT", "EADDRNOTAVAIL"].includes(getErrnoCode(error) ?? "")) break;
      }
    }
    throw createListenError("TCP", address, failure);
  }

  /** Starts accepting streams. That includes those that arrived while the agent was opening its files. */
  start(handler: TcpStreamCallbacks): void {
    this.#handler = handler;
    this.#releaseEarlyConnections();
  }

  /** Held connections may use only half of the limit, which leaves room for probes and joins. */
  dial(stream: StreamId, to: Address, isHeld = false): void {
    const limit = isHeld ? this.#limits.dialled / 2 : this.#limits.dialled;
    let socket: Socket;
    try {
      if (this.#outbound >= limit) throw new Error("too many open connections");
      const host = this.#ipCache.format(to.ip);
      socket = connect({ host, port: to.port, allowHalfOpen: true, noDelay: true });
    } catch (error) {
      // `connect` also throws synchronously if a peer advertised an invalid port or address.
      const reason = `dial tcp ${formatAddress(to)}: ${describeSystemError(error)}`;
      queueMicrotask(() => this.#handler?.closed(stream, reason));
      return;
    }
    this.#outbound += 1;
    socket.on("connect", () => {
      if (this.#open.has(stream)) this.#handler?.connected(stream, socket.localPort);
    });
    socket.on("close", () => {
      this.#outbound -= 1;
    });
    this.#attach(stream, socket, to);
  }

  write(stream: StreamId, bytes: Bytes): void {
    this.#open.get(stream)?.write(bytes);
  }

  /** Closes a stream after flushing its pending writes. Further incoming data is discarded. */
  close(stream: StreamId): void {
    const socket = this.#open.get(stream);
    if (socket === undefined) return;
    this.#open.delete(stream);
    // Half-close and keep reading. Closing with unread data would send a RST, and the peer could
    // lose our last bytes.
    socket.end();
    const timer = setTimeout(() => socket.destroy(), flushTimeout);
    socket.on("end", () => socket.destroySoon());
    if (socket.readableEnded) socket.destroySoon();
    socket.on("close", () => clearTimeout(timer));
  }

  /** Closes the listener and destroys all connections. */
  async stop(): Promise<void> {
    this.#handler = undefined;
    this.#releaseEarlyConnections();
    this.#open.clear();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }

  #releaseEarlyConnections(): void {
    const early = this.#early ?? [];
    this.#early = undefined;
    // The caller of `start` has yet to start the protocol.
    queueMicrotask(() => {
      for (const socket of early) if (!socket.destroyed) this.#accept(socket);
    });
  }

  #accept(socket: Socket): void {
    if (this.#early !== undefined && this.#early.length < this.#limits.gossip) {
      this.#early.push(socket.on("error", () => {}));
      return;
    }
    const from = this.#ipCache.parse(socket.remoteAddress ?? "", socket.remotePort ?? 0);
    const stream =
      from !== undefined && this.#limiter.admit(socket) ? this.#handler?.accept(from) : undefined;
    if (from === undefined || stream === undefined) {
      this.#limiter.release(socket);
      socket.on("error", () => {});
      socket.destroy();
      return;
    }
    socket.on("data", () => this.#limiter.touch(socket));
    socket.on("close", () => this.#limiter.release(socket));
    this.#attach(stream, socket, from);
  }

  #attach(stream: StreamId, socket: Socket, peer: Address): void {
    this.#open.set(stream, socket);
    this.#sockets.add(socket);
    socket.on("data", (chunk: Buffer) => {
      if (this.#open.has(stream)) this.#handler?.receive(stream, chunk);
    });
    socket.on("end", () => {
      if (this.#open.has(stream)) this.#handler?.closed(stream, undefined);
    });
    socket.on("error", (error) => {
      const reason = formatSocketError(socket, peer, error);
      if (!this.#open.delete(stream)) return;
      this.#handler?.closed(stream, reason, getErrnoCode(error) === "ECONNREFUSED");
    });
    socket.on("close", () => {
      this.#sockets.delete(socket);
      if (this.#open.delete(stream)) this.#handler?.closed(stream, "connection closed");
    });
  }
}

export function createListenError(
  kind: "TCP" | "UDP",
  address: Address,
  cause: unknown,
): OperatorError {
  const location = `"${formatIp(address.ip)}" port ${address.port}`;
  const reason = `listen ${kind.toLowerCase()} ${formatAddress(address)}: bind: ${describeSystemError(cause)}`;
  const code =
    getErrnoCode(cause) === "EADDRINUSE"
      ? "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE"
      : classifyListenError(cause);
  return new OperatorError(`Failed to start ${kind} listener on ${location}: ${reason}`, {
    cause,
    code,
  });
}

/** Formats a socket error in Go's wording, which is what Serf users search for. */
function formatSocketError(socket: Socket, peer: Address, error: Error): string {
  const { syscall } = error as NodeJS.ErrnoException;
  if (syscall === "connect" || syscall === undefined) {
    return `dial tcp ${formatAddress(peer)}: connect: ${describeSystemError(error)}`;
  }
  const endpoints = `${socket.localAddress ?? ""}:${socket.localPort ?? ""}->${formatAddress(peer)}`;
  return `${syscall} tcp ${endpoints}: ${syscall}: ${describeSystemError(error)}`;
}
