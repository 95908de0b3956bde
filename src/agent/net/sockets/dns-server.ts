import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { formatHostPort, formatIp } from "../../../base/cluster/address.ts";
import { isLoopbackIp } from "../../../base/cluster/ip-ranges.ts";
import { OperatorError } from "../../../base/errors.ts";
import type { StructuredLogger } from "../../../base/log.ts";
import { classifyListenError, getErrnoCode } from "../../../base/system-errors.ts";
import { type Bytes, type Instant, type Millis, seconds } from "../../../base/units.ts";
import {
  type DnsClientInfo,
  type DnsResponse,
  type DnsZone,
  handleDnsQuery,
} from "../../../dns/responder.ts";
import { ConnectionLimiter } from "../../../system/network/connection-limiter.ts";
import { describeSystemError } from "../../../system/system-errors.ts";
import type { TimeoutScheduler } from "../../../system/timers.ts";
import { IpStringCache } from "./ip-string-cache.ts";
import { bindUdp, retryOnPortConflict } from "./sockets.ts";
import { listUdpDestinations } from "./udp-destinations.ts";
import { type DatagramHandler, serveDatagrams, WildcardUdpListener } from "./wildcard-udp.ts";

/** Rate limit for DNS queries. Excess queries are dropped so that they cannot delay gossip. */
const maxQueriesPerSecond = 10_000;

/**
 * Maximum time for which a query is deferred while the agent is still joining. Clients retry after
 * 5 s.
 */
const joinWaitTimeout: Millis = seconds(3);

/** Maximum number of deferred queries. Further queries get an immediate failure response. */
const maxPendingQueries = 256;

const maxConnections = 64;
const idleTimeout: Millis = seconds(10);
const maxQueryBytes = 4_096;

/**
 * Backpressure threshold. Reading from a TCP client pauses while more response data than this is
 * buffered.
 */
const maxBufferedBytes = 262_144;

export interface DnsServerDeps {
  readonly log: StructuredLogger;
  readonly now: () => Instant;
  readonly schedule: TimeoutScheduler;
  /** Returns the current zone. */
  readonly zone: () => DnsZone;
  readonly allows: (ip: Bytes) => boolean;
}

export type DnsStats = Readonly<DnsServer["stats"]>;

/** Sends a response to the client. */
type Reply = (bytes: Buffer) => void;

/** A DNS server that listens on UDP and TCP. */
export class DnsServer {
  /** Counters for the metrics endpoint. */
  readonly stats = {
    /** Response counts, keyed by protocol and rcode separated by a space. */
    answers: new Map<string, number>(),
    truncated: 0,
    /**
     * Queries dropped by the rate limit (`limit`) or because the client is not allowed
     * (`stranger`).
     */
    dropped: { limit: 0, stranger: 0 },
  };
  readonly #host: DnsServerDeps;
  readonly #listeners: { close(done: () => void): void }[] = [];
  readonly #connections: ConnectionLimiter<Socket>;
  readonly #ipCache = new IpStringCache(false);
  readonly #clients = new Set<Socket>();
  /**
   * The queries that are deferred until the agent has joined. Maps each query's retry function to
   * the function that cancels its timeout. Holds at most {@link maxPendingQueries} entries.
   */
  readonly #pending = new Map<() => void, () => void>();
  #windowSecond = 0;
  #windowCount = 0;
  #isFlooded = false;

  constructor(host: DnsServerDeps) {
    this.#host = host;
    this.#connections = new ConnectionLimiter({
      limit: maxConnections,
      canEvict: () => true,
      evict: (socket) => socket.destroy(),
      onFull: () => host.log.warn({}, "too many DNS connections; closing idle connections"),
    });
  }

  /**
   * Starts listening and resolves with the bound address. Port 0 picks a port that is free for both
   * TCP and UDP. Rejects with {@link OperatorError}.
   */
  async listen({ host, port }: { readonly host: string; readonly port: number }): Promise<string> {
    return await retryOnPortConflict(port, () => this.#openListeners(host, port));
  }

  /** Retries the deferred queries, because the member list may now be complete. */
  onMembersChanged(): void {
    for (const retry of this.#pending.keys()) retry();
  }

  async close(): Promise<void> {
    for (const cancel of this.#pending.values()) cancel();
    this.#pending.clear();
    for (const client of this.#clients) client.destroy();
    // Closing a listener that never opened may throw.
    await Promise.allSettled(
      this.#listeners.map((listener) => new Promise<void>((done) => listener.close(() => done()))),
    );
  }

  async #openListeners(host: string, port: number): Promise<string> {
    const server = createServer({ noDelay: true }, (socket) => this.#handleConnection(socket));
    this.#listeners.push(server);
    try {
      await once(server.listen({ host, port, exclusive: true }), "listening");
      const { address, port: bound } = server.address() as AddressInfo;
      server.on("error", this.#logSocketError);
      this.#listeners.push(await this.#listenOnUdp(address, bound));
      return formatHostPort(address, bound);
    } catch (error) {
      server.close();
      const hint =
        getErrnoCode(error) === "EACCES"
          ? "; ports below 1024 require root or CAP_NET_BIND_SERVICE (alternatively, use a higher port such as 8600)"
          : "";
      const listenAddress = formatHostPort(host, port);
      const message = `Error starting DNS listener: listen ${listenAddress}: ${describeSystemError(error)}${hint}`;
      throw new OperatorError(message, { cause: error, code: classifyListenError(error) });
    }
  }

  async #listenOnUdp(address: string, port: number) {
    if (address === "0.0.0.0" || address === "::") {
      return await WildcardUdpListener.bind(address, port, {
        now: this.#host.now,
        schedule: this.#host.schedule,
        listAddresses: listUdpDestinations,
        onDatagram: this.#handleDatagram,
        onError: this.#logSocketError,
      });
    }
    const socket = await bindUdp(address, port);
    socket.on("error", this.#logSocketError);
    serveDatagrams(socket, this.#handleDatagram);
    return socket;
  }

  readonly #logSocketError = (error: unknown): void => {
    this.#host.log.debug({ reason: describeSystemError(error) }, "DNS socket error");
  };

  readonly #handleDatagram: DatagramHandler = (packet, from, reply) => {
    const ip = this.#ipCache.parse(from.address, from.port)?.ip;
    // A datagram can have source port 0, to which no reply can be sent.
    if (ip === undefined || from.port === 0) return;
    this.#handleQuery(packet, ip, "udp", reply);
  };

  #handleQuery(
    packet: Bytes,
    address: Bytes,
    protocol: DnsClientInfo["protocol"],
    reply: Reply,
  ): void {
    const { allows, schedule, zone } = this.#host;
    const isLocal = isLoopbackIp(address);
    if (!isLocal && !allows(address)) {
      this.stats.dropped.stranger += 1;
      return;
    }
    if (this.#applyRateLimit()) return;
    const client: DnsClientInfo = { ip: formatIp(address), protocol, isLocal };
    const resolve = (): DnsResponse | undefined => handleDnsQuery(packet, client, zone());
    const response = resolve();
    if (response === undefined) return;
    const send = ({ bytes, isTruncated, rcode }: DnsResponse): void => {
      const key = `${protocol} ${rcode}`;
      this.stats.answers.set(key, (this.stats.answers.get(key) ?? 0) + 1);
      if (isTruncated) this.stats.truncated += 1;
      reply(bytes);
    };
    if (!response.isProvisional || this.#pending.size >= maxPendingQueries) {
      send(response);
      return;
    }
    const finish = (finalResponse: DnsResponse): void => {
      cancel();
      this.#pending.delete(retry);
      send(finalResponse);
    };
    const retry = (): void => {
      const latest = resolve();
      if (latest?.isProvisional === false) finish(latest);
    };
    const cancel = schedule(joinWaitTimeout, () => finish(response));
    this.#pending.set(retry, cancel);
  }

  /**
   * Counts a query against the per-second rate limit and returns true if it must be dropped. Logs
   * one warning per flood. A flood ends after one second within the limit.
   */
  #applyRateLimit(): boolean {
    const second = Math.floor(this.#host.now() / 1_000);
    if (second !== this.#windowSecond) {
      if (this.#windowCount <= maxQueriesPerSecond) this.#isFlooded = false;
      this.#windowSecond = second;
      this.#windowCount = 0;
    }
    this.#windowCount += 1;
    if (this.#windowCount <= maxQueriesPerSecond) return false;
    this.stats.dropped.limit += 1;
    if (!this.#isFlooded) {
      const fields = { limit: maxQueriesPerSecond };
      this.#host.log.warn(fields, "DNS rate limit exceeded; dropping queries");
    }
    this.#isFlooded = true;
    return true;
  }

  /**
   * Serves a TCP client. Each message has a two-byte length prefix, and queries may be pipelined.
   */
  #handleConnection(socket: Socket): void {
    const ip = this.#ipCache.parse(socket.remoteAddress ?? "", 0)?.ip;
    socket.on("error", ignore);
    if (ip === undefined) {
      socket.destroy();
      return;
    }
    this.#clients.add(socket);
    this.#connections.admit(socket);
    socket.setTimeout(idleTimeout, () => socket.destroy());
    socket.on("close", () => {
      this.#clients.delete(socket);
      this.#connections.release(socket);
    });
    const reply = (bytes: Buffer): void => {
      const length = Buffer.from([bytes.length >> 8, bytes.length & 255]);
      if (socket.writable) socket.write(Buffer.concat([length, bytes]));
    };
    let buffered: Buffer = Buffer.alloc(0);
    const read = (): void => {
      while (buffered.length >= 2) {
        const end = 2 + buffered.readUInt16BE(0);
        if (end > maxQueryBytes) socket.destroy();
        if (buffered.length < end || socket.destroyed) return;
        if (socket.writableLength > maxBufferedBytes) {
          socket.pause();
          return;
        }
        const packet = buffered.subarray(2, end);
        buffered = buffered.subarray(end);
        this.#handleQuery(packet, ip, "tcp", reply);
      }
    };
    socket.on("data", (chunk: Buffer) => {
      this.#connections.touch(socket);
      buffered = buffered.length === 0 ? chunk : Buffer.concat([buffered, chunk]);
      read();
    });
    socket.on("drain", () => {
      socket.resume();
      read();
    });
  }
}

/** Ignores socket errors, which occur when the client has disconnected. */
function ignore(): void {}
