import { createSocket } from "node:dgram";
import { connect } from "node:net";
import { formatHostPort, formatIp, parseIp } from "../../base/cluster/address.ts";
import { OperatorError, withErrorPrefix } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import { computeBackoff } from "../../base/time/backoff.ts";
import { type Millis, minutes, seconds } from "../../base/units.ts";
import { NonBlockingWriter } from "../../system/output/non-blocking-writer.ts";
import { describeSystemError } from "../../system/system-errors.ts";
import { type ConfigErrorHandler, tryOrReportError } from "../config/config-errors.ts";
import type { Settings } from "../config/settings.ts";
import { splitHostAndRequiredPort } from "../net/sockets/addresses.ts";
import { lookupForSocket, lookupPreferIpv4 } from "../net/sockets/lookup.ts";
import type { MetricSink } from "./metrics.ts";

/**
 * The addresses of the statsd and statsite servers. An address is undefined if it is unset or
 * invalid.
 */
export interface MetricSinkAddresses {
  readonly statsd: MetricSinkAddress | undefined;
  readonly statsite: MetricSinkAddress | undefined;
}

/**
 * Parses the statsd and statsite addresses. An invalid address is passed to `onError` and ignored.
 * Host names are resolved later and retried, so an unknown name is not an error.
 */
export function parseMetricSinkAddresses(
  settings: Pick<Settings, "statsdAddr" | "statsiteAddr">,
  onError: ConfigErrorHandler,
): MetricSinkAddresses {
  return {
    statsd: tryOrReportError(onError, () => parseSinkAddress("statsd_addr", settings.statsdAddr)),
    statsite: tryOrReportError(onError, () =>
      parseSinkAddress("statsite_addr", settings.statsiteAddr),
    ),
  };
}

/** Opens the configured sinks. `maxPacketSize` is the setting of that name, or 0 if it is not set. */
export function openMetricSinks(
  { statsd, statsite }: MetricSinkAddresses,
  log: StructuredLogger,
  maxPacketSize = 0,
) {
  const sinks = [
    statsite && openStatsiteSink(statsite, log),
    statsd && openStatsdSink(statsd, log, maxPacketSize),
  ];
  return sinks.filter((sink) => sink !== undefined);
}

/** Returns undefined if `text` is empty. Throws `OperatorError`, which names the setting `key`. */
export function parseSinkAddress(key: string, text: string): MetricSinkAddress | undefined {
  if (text === "") return undefined;
  return withErrorPrefix(`Invalid ${key}`, () => {
    const { host, port } = splitHostAndRequiredPort(text);
    if (port === 0) throw new OperatorError(`address ${text}: invalid port`);
    // As in Go, an empty host means the local host.
    const name = host === "" ? "localhost" : host;
    const ip = parseIp(name);
    return { host: name, ip: ip && formatIp(ip), port };
  });
}

/** The address of a statsd or statsite server. */
export interface MetricSinkAddress {
  readonly host: string;
  /** The IP address, or undefined if `host` is a name. */
  readonly ip: string | undefined;
  readonly port: number;
}

interface ServerConnection {
  send(text: string): void;
  close(): void;
}

/** Maximum time for which lines are batched, the same as in go-metrics. */
const flushInterval: Millis = 100;

/**
 * Batches metric lines into packets for a server. Lines are dropped while there is no connection.
 */
class BatchingSink implements MetricSink {
  isClosed = false;
  /** Ends a connection attempt, which could otherwise outlive the sink by minutes. */
  cancelDial: (() => void) | undefined;
  readonly #maxBytes: number;
  #connection: ServerConnection | undefined;
  /**
   * The lines waiting to be sent. The batch exceeds `maxBytes` only if it consists of a single
   * oversized line.
   */
  #batch = "";
  #batchBytes = 0;
  #flushTimer: NodeJS.Timeout | undefined;
  #retryTimer: NodeJS.Timeout | undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get isConnected(): boolean {
    return this.#connection !== undefined;
  }

  write(line: string): void {
    if (!this.isConnected) return;
    const bytes = Buffer.byteLength(line);
    if (this.#batchBytes + bytes > this.#maxBytes) this.#flush();
    this.#batch += line;
    this.#batchBytes += bytes;
    this.#flushTimer ??= setTimeout(() => this.#flush(), flushInterval);
  }

  attach(connection: ServerConnection): void {
    if (this.isClosed) connection.close();
    else this.#connection = connection;
  }

  /** Schedules a reconnect after the connection was lost or could not be established. */
  redial(dial: () => void, delay: Millis): void {
    this.#connection = undefined;
    if (!this.isClosed) this.#retryTimer = setTimeout(dial, delay);
  }

  close(): void {
    if (this.isClosed) return;
    this.#flush();
    this.isClosed = true;
    clearTimeout(this.#retryTimer);
    if (this.#connection === undefined) this.cancelDial?.();
    else this.#connection.close();
    this.#connection = undefined;
  }

  #flush(): void {
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    if (this.#batchBytes > 0) this.#connection?.send(this.#batch);
    this.#batch = "";
    this.#batchBytes = 0;
  }
}

/** Maximum size of a statsd packet. It is the same as in go-metrics and avoids IP fragmentation. */
const maxPacketBytes = 1_400;

/** Delay before retrying a failed DNS lookup or connect. */
const statsdRetryDelay = seconds(10);

/**
 * Error-free period after which the next error counts as a new outage and is logged as a warning. A
 * successful send does not prove recovery, because sends to a closed UDP port only fail
 * intermittently.
 */
const outageResetTime = minutes(1);

/** Opens a statsd sink, which sends lines over UDP. Metrics are lost while the server is down. */
export function openStatsdSink(
  { host, ip, port }: MetricSinkAddress,
  log: StructuredLogger,
  maxPacketSize = 0,
): BatchingSink {
  const sink = new BatchingSink(Math.min(maxPacketSize || maxPacketBytes, maxPacketBytes));
  let lastErrorAt = Number.NEGATIVE_INFINITY;
  const logError = (error: Error | null): void => {
    if (error === null || sink.isClosed) return;
    const fields = { server: formatHostPort(host, port), reason: describeSystemError(error) };
    const now = performance.now();
    if (now - lastErrorAt > outageResetTime) log.warn(fields, "statsd server is unreachable");
    else log.debug(fields, "statsd server is still unreachable");
    lastErrorAt = now;
  };
  const fail = (error: Error): void => {
    logError(error);
    sink.redial(dial, statsdRetryDelay);
  };
  const connectTo = (address: string): void => {
    const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
    socket.once("error", (error) => {
      socket.close();
      fail(error);
    });
    socket.once("connect", () => {
      // Keep the socket open on later errors, because the statsd server may not be listening yet.
      socket.removeAllListeners("error").on("error", logError);
      sink.attach({ send: (text) => socket.send(text, logError), close: () => socket.close() });
    });
    socket.connect(port, address);
  };
  const dial = (): void => {
    if (ip === undefined) lookupPreferIpv4(host).then(formatIp).then(connectTo, fail);
    else connectTo(ip);
  };
  dial();
  return sink;
}

/** Maximum size of a batch written to statsite. */
const chunkBytes = 4_096;

/** Maximum amount of data buffered for a slow server. */
const maxBufferedBytes = 65_536;

/** Initial reconnect delay, which doubles after each failure. */
const initialBackoff: Millis = seconds(1);
const maxBackoff: Millis = seconds(30);

/** Opens a statsite sink, which sends lines over TCP and reconnects with exponential backoff. */
export function openStatsiteSink(
  address: MetricSinkAddress,
  log: StructuredLogger,
  baseDelay = initialBackoff,
): BatchingSink {
  const { host, ip, port } = address;
  const server = formatHostPort(host, port);
  const sink = new BatchingSink(chunkBytes);
  const writer = new NonBlockingWriter((packets) => {
    log.warn({ server, packets }, "dropped metrics because the statsite server is too slow");
    return "";
  }, maxBufferedBytes);
  let failures = 0;
  const dial = (): void => {
    const socket = connect({ host: ip ?? host, port, noDelay: true, lookup: lookupForSocket });
    sink.cancelDial = () => socket.destroy();
    socket.on("connect", () => {
      sink.attach({
        send: (text) => writer.write(socket, text),
        close: () => socket.destroySoon(),
      });
      if (failures > 0 && !sink.isClosed) log.info({ server }, "reconnected to statsite server");
      failures = 0;
    });
    // Discard incoming data. The socket only emits `close` if it is being read.
    socket.resume();
    socket.on("error", () => {});
    socket.on("close", () => {
      if (sink.isClosed) return;
      const reason = socket.errored ? describeSystemError(socket.errored) : "connection closed";
      if (failures === 0) log.warn({ server, reason }, "statsite server is unreachable");
      sink.redial(dial, computeBackoff([baseDelay, maxBackoff], failures));
      failures += 1;
    });
  };
  dial();
  return sink;
}
