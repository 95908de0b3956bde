import type { RemoteInfo, Socket } from "node:dgram";
import type { Instant, Millis } from "../../../base/units.ts";
import type { TimeoutScheduler } from "../../../system/timers.ts";
import { bindUdp } from "./sockets.ts";

/** Receives a datagram. `reply` sends a datagram back to its sender. */
export type DatagramHandler = (
  packet: Buffer,
  from: RemoteInfo,
  reply: (bytes: Buffer) => void,
) => void;

export interface WildcardUdpDeps {
  readonly now: () => Instant;
  readonly schedule: TimeoutScheduler;
  /** Returns the local addresses at which datagrams for `port` may arrive. Never rejects. */
  readonly listAddresses: (port: number) => Promise<readonly string[]>;
  readonly onDatagram: DatagramHandler;
  readonly onError: (error: unknown) => void;
}

/** Minimum interval between two scans of the host's addresses. */
const minScanInterval: Millis = 50;

/** Maximum number of addresses that get a socket. The wildcard socket serves the others. */
const maxSockets = 256;

/** Maximum number of replies that wait for a scan. The wildcard socket sends the others. */
const maxWaitingReplies = 256;

/** Maximum number of sockets from which one reply is sent if its source address is ambiguous. */
const maxCopies = 4;

interface WaitingReply {
  readonly bytes: Buffer;
  readonly to: RemoteInfo;
}

/**
 * Serves UDP on all addresses, and replies from the address at which a datagram arrived.
 *
 * A wildcard socket replies from the source address of the return route, and clients discard a reply
 * from an address that they did not query. Node.js does not expose IP_PKTINFO, so this class binds
 * one more socket to each local address, which the kernel prefers to the wildcard socket.
 *
 * A datagram that still arrives at the wildcard socket was sent to a new address, such as a virtual
 * IP. Its reply waits for a scan of the addresses and is sent from the sockets that the scan added.
 */
export class WildcardUdpListener {
  readonly #deps: WildcardUdpDeps;
  readonly #wildcard: Socket;
  /** The sockets by local address, at most {@link maxSockets}. */
  readonly #sockets = new Map<string, Socket>();
  readonly #waiting: WaitingReply[] = [];
  #scannedAt: Instant = Number.NEGATIVE_INFINITY;
  /** Defined while a scan is scheduled or running. */
  #cancelScan: (() => void) | undefined;
  #isClosed = false;

  private constructor(wildcard: Socket, deps: WildcardUdpDeps) {
    this.#wildcard = wildcard;
    this.#deps = deps;
    wildcard.on("error", deps.onError);
    wildcard.on("message", (packet, from) => {
      deps.onDatagram(packet, from, (bytes) => this.#replyAfterScan({ bytes, to: from }));
    });
  }

  /** Binds to `0.0.0.0` or `::`. Rejects with the system error. */
  static async bind(host: string, port: number, deps: WildcardUdpDeps) {
    // SO_REUSEADDR would hide a conflict with another program, so first bind without it.
    await closeSocket(await bindUdp(host, port));
    const listener = new WildcardUdpListener(await bindUdp(host, port, { reuseAddr: true }), deps);
    await listener.#updateSockets();
    return listener;
  }

  close(done: () => void): void {
    this.#isClosed = true;
    this.#cancelScan?.();
    const sockets = [this.#wildcard, ...this.#sockets.values()];
    this.#sockets.clear();
    void Promise.all(sockets.map(closeSocket)).then(done);
  }

  #replyAfterScan(reply: WaitingReply): void {
    if (this.#waiting.length < maxWaitingReplies) this.#waiting.push(reply);
    else sendReply(this.#wildcard, reply.bytes, reply.to);
    this.#scheduleScan();
  }

  #scheduleScan(): void {
    const { now, schedule } = this.#deps;
    const delay = Math.max(0, this.#scannedAt + minScanInterval - now());
    this.#cancelScan ??= schedule(delay, () => void this.#scan());
  }

  async #scan(): Promise<void> {
    const replies = this.#waiting.splice(0);
    const added = await this.#updateSockets();
    if (this.#isClosed) return;
    // Datagrams that arrived during the scan may have been sent to the same new addresses.
    if (added.size > 0) replies.push(...this.#waiting.splice(0));
    for (const reply of replies) this.#sendFromAdded(added, reply);
    this.#scannedAt = this.#deps.now();
    this.#cancelScan = undefined;
    if (this.#waiting.length > 0) this.#scheduleScan();
  }

  #sendFromAdded(added: ReadonlyMap<string, Socket>, { bytes, to }: WaitingReply): void {
    const client = { ...to, address: to.address.replace(/^::ffff:(?=.*\.)/, "") };
    const candidates = [...added].filter(([address]) => isIpv6(address) === isIpv6(client.address));
    for (const [, socket] of candidates.slice(0, maxCopies)) sendReply(socket, bytes, client);
    if (candidates.length === 0) sendReply(this.#wildcard, bytes, to);
  }

  /** Closes the sockets of removed addresses, binds to new ones, and returns the new sockets. */
  async #updateSockets(): Promise<ReadonlyMap<string, Socket>> {
    const { listAddresses, onDatagram, onError } = this.#deps;
    const { address: wildcard, port } = this.#wildcard.address();
    const listed = await listAddresses(port);
    const supported = listed.filter((address) => isIpv6(wildcard) || !isIpv6(address));
    const addresses = new Set([...new Set(supported)].slice(0, maxSockets));
    for (const [address, socket] of this.#sockets) {
      if (addresses.has(address)) continue;
      this.#sockets.delete(address);
      socket.close();
    }
    const added = new Map<string, Socket>();
    for (const address of addresses) {
      if (this.#sockets.has(address)) continue;
      // Binding fails while an IPv6 address is tentative. The next scan tries again.
      const socket = await bindUdp(address, port, { reuseAddr: true }).catch(
        (error: unknown) => void onError(error),
      );
      if (this.#isClosed) socket?.close();
      if (socket === undefined || this.#isClosed) continue;
      socket.on("error", onError);
      serveDatagrams(socket, onDatagram);
      this.#sockets.set(address, socket);
      added.set(address, socket);
    }
    return added;
  }
}

/** Passes the datagrams of a socket that is bound to a single address to `handler`. */
export function serveDatagrams(socket: Socket, handler: DatagramHandler): void {
  socket.on("message", (packet, from) => {
    handler(packet, from, (bytes) => sendReply(socket, bytes, from));
  });
}

/** Sends a datagram. Errors are ignored, because the client retries. */
function sendReply(socket: Socket, bytes: Buffer, { address, port }: RemoteInfo): void {
  try {
    socket.send(bytes, port, address, () => {});
  } catch {
    // The socket was closed while the reply was pending, because its address was removed.
  }
}

function closeSocket(socket: Socket): Promise<void> {
  return new Promise((resolve) => socket.close(resolve));
}

function isIpv6(address: string): boolean {
  return address.includes(":");
}
