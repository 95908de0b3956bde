import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { type Address, formatAddress, formatIp } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { Places } from "../../base/places.js";
import { listenErrorCode, systemCode } from "../../base/system-texts.js";
import type { Bytes } from "../../base/units.js";
import type { StreamId } from "../../swim/host.js";
import { systemReason } from "../../system/system-errors.js";
import type { ConnectionLimits } from "./connection-limits.js";
import { isUnspecified } from "./ip-ranges.js";
import { IpTexts } from "./ip-text.js";

/** How long a closed stream may take to send what was written. */
const flushTimeout = 10_000;

/** Where a listener came to be. */
export interface BoundTo {
  /** As Node's sockets take it. */
  readonly host: string;
  readonly port: number;
  /** IPv4 and IPv6 in one socket. */
  readonly dual: boolean;
}

/** What happens on streams, for the core. */
export interface StreamHandler {
  /** Undefined refuses the stream. */
  accept(from: Address): StreamId | undefined;
  /** A connection that was dialled stands. */
  stands(stream: StreamId): void;
  receive(stream: StreamId, chunk: Bytes): void;
  /** No `reason`: the peer has sent all it wanted. `refused` as in {@link Swim.streamClosed}. */
  closed(stream: StreamId, reason: string | undefined, refused?: boolean): void;
}

/** How many connections there may be, those included that are about to close. */
export type TcpLimits = Pick<ConnectionLimits, "gossip" | "dialled">;

/** The gossip's TCP side: every stream of the core is one connection. */
export class TcpStreams {
  /** Open for the core. */
  readonly #open = new Map<StreamId, Socket>();
  /** All connections, also those that only flush. */
  readonly #sockets = new Set<Socket>();
  readonly #server: Server;
  readonly #texts: IpTexts;
  readonly #limits: TcpLimits;
  /** The peers that dialled the agent. One that has said all, and was told all, or has not said anything whole yet, may be a stranger. */
  readonly #places: Places<Socket>;
  readonly bound: BoundTo;
  #handler: StreamHandler | undefined;
  #outbound = 0;

  private constructor(server: Server, bound: BoundTo, limits: TcpLimits, log: Log) {
    this.#server = server;
    this.#limits = limits;
    this.#places = new Places({
      limit: limits.gossip,
      mayGo: (socket) => socket.writableLength === 0,
      end: (socket) => socket.destroy(),
      full: () => {
        const facts = { connections: limits.gossip };
        log.warn(facts, "too many connections to the gossip port, silent ones are closed");
      },
    });
    this.bound = bound;
    this.#texts = new IpTexts(bound.dual);
    server.on("connection", (socket) => this.#accept(socket));
    server.on("error", (error) => {
      log.error({ reason: systemReason(error) }, "stream could not be accepted");
    });
  }

  /**
   * Listens at `address`; on all addresses means IPv4 and IPv6, as in Go, where the host has both.
   * Throws {@link OperatorError}.
   */
  static async listen(address: Address, limits: TcpLimits, log: Log): Promise<TcpStreams> {
    const everywhere = isUnspecified(address.ip);
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    const hosts =
      everywhere && address.ip.length === 4 ? ["::", "0.0.0.0"] : [formatIp(address.ip)];
    let failure: unknown;
    for (const host of hosts) {
      try {
        await once(server.listen({ host, port: address.port, exclusive: true }), "listening");
        const { port } = server.address() as AddressInfo;
        const dual = everywhere && host === "::";
        return new TcpStreams(server, { host, port, dual }, limits, log);
      } catch (error) {
        failure = error;
        if (!["EAFNOSUPPORT", "EADDRNOTAVAIL"].includes(systemCode(error) ?? "")) break;
      }
    }
    throw listenFailure("TCP", address, failure);
  }

  /** Begins to serve; connections that come before are cut. */
  start(handler: StreamHandler): void {
    this.#handler = handler;
  }

  dial(stream: StreamId, to: Address): void {
    let socket: Socket;
    try {
      if (this.#outbound >= this.#limits.dialled) throw new Error("too many open connections");
      const host = this.#texts.format(to.ip);
      socket = connect({ host, port: to.port, allowHalfOpen: true, noDelay: true });
    } catch (error) {
      // A peer may also announce a port or an address that cannot be dialled.
      const reason = `dial tcp ${formatAddress(to)}: ${systemReason(error)}`;
      queueMicrotask(() => this.#handler?.closed(stream, reason));
      return;
    }
    this.#outbound += 1;
    socket.on("connect", () => {
      if (this.#open.has(stream)) this.#handler?.stands(stream);
    });
    socket.on("close", () => {
      this.#outbound -= 1;
    });
    this.#attach(stream, socket, to);
  }

  write(stream: StreamId, bytes: Bytes): void {
    this.#open.get(stream)?.write(bytes);
  }

  /** Closes after what was written has left; what still comes is thrown away. */
  close(stream: StreamId): void {
    const socket = this.#open.get(stream);
    if (socket === undefined) return;
    this.#open.delete(stream);
    // An unread rest would turn the close into a reset, and the peer might lose the last bytes.
    socket.end();
    const timer = setTimeout(() => socket.destroy(), flushTimeout);
    socket.on("end", () => socket.destroySoon());
    if (socket.readableEnded) socket.destroySoon();
    socket.on("close", () => clearTimeout(timer));
  }

  /** Cuts everything. */
  async stop(): Promise<void> {
    this.#handler = undefined;
    this.#open.clear();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }

  #accept(socket: Socket): void {
    const from = this.#texts.parse(socket.remoteAddress ?? "", socket.remotePort ?? 0);
    const stream =
      from !== undefined && this.#places.take(socket) ? this.#handler?.accept(from) : undefined;
    if (from === undefined || stream === undefined) {
      this.#places.leave(socket);
      socket.on("error", () => {});
      socket.destroy();
      return;
    }
    socket.on("data", () => this.#places.hear(socket));
    socket.on("close", () => this.#places.leave(socket));
    this.#attach(stream, socket, from);
  }

  #attach(stream: StreamId, socket: Socket, peer: Address): void {
    this.#open.set(stream, socket);
    this.#sockets.add(socket);
    socket.on("data", (chunk) => {
      if (this.#open.has(stream)) this.#handler?.receive(stream, chunk);
    });
    socket.on("end", () => {
      if (this.#open.has(stream)) this.#handler?.closed(stream, undefined);
    });
    socket.on("error", (error) => {
      const reason = failureText(socket, peer, error);
      if (!this.#open.delete(stream)) return;
      this.#handler?.closed(stream, reason, systemCode(error) === "ECONNREFUSED");
    });
    socket.on("close", () => {
      this.#sockets.delete(socket);
      if (this.#open.delete(stream)) this.#handler?.closed(stream, "connection closed");
    });
  }
}

export function listenFailure(kind: "TCP" | "UDP", at: Address, cause: unknown): OperatorError {
  const where = `"${formatIp(at.ip)}" port ${at.port}`;
  const reason = `listen ${kind.toLowerCase()} ${formatAddress(at)}: bind: ${systemReason(cause)}`;
  const code =
    systemCode(cause) === "EADDRINUSE"
      ? "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE"
      : listenErrorCode(cause);
  return new OperatorError(`Failed to start ${kind} listener on ${where}: ${reason}`, {
    cause,
    code,
  });
}

/** What Go says: users search for these words. */
function failureText(socket: Socket, peer: Address, error: Error): string {
  const { syscall } = error as NodeJS.ErrnoException;
  if (syscall === "connect" || syscall === undefined) {
    return `dial tcp ${formatAddress(peer)}: connect: ${systemReason(error)}`;
  }
  const ends = `${socket.localAddress ?? ""}:${socket.localPort ?? ""}->${formatAddress(peer)}`;
  return `${syscall} tcp ${ends}: ${syscall}: ${systemReason(error)}`;
}
