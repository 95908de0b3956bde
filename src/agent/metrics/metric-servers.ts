import { createSocket } from "node:dgram";
import { connect } from "node:net";
import { formatHostPort, formatIp, parseIp } from "../../base/address.js";
import { OperatorError, withPrefix } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { NonBlockingWriter } from "../../base/record-outlet.js";
import { type Millis, minutes, seconds } from "../../base/units.js";
import { describeSystemError } from "../../system/system-errors.js";
import { orRefuse, type Refuse, refuseAtOnce } from "../config/faults.js";
import type { Settings } from "../config/settings.js";
import { splitRpcAddress } from "../net/addresses.js";
import { lookupOne, socketLookup } from "../net/lookup.js";
import type { MetricSink } from "./metrics.js";

/** The configured metric servers. A server is undefined if its address is unset or invalid. */
export interface MetricServers {
  readonly statsd: MetricServer | undefined;
  readonly statsite: MetricServer | undefined;
}

/**
 * Parses the statsd and statsite addresses. An invalid address is passed to `onError` and ignored.
 * Host names are resolved later and retried, so an unknown name is not an error.
 */
export function metricServers(
  settings: Pick<Settings, "statsdAddr" | "statsiteAddr">,
  refuse: Refuse = refuseAtOnce,
): MetricServers {
  return {
    statsd: orRefuse(refuse, () => parseServer("statsd_addr", settings.statsdAddr)),
    statsite: orRefuse(refuse, () => parseServer("statsite_addr", settings.statsiteAddr)),
  };
}

export function openSinks({ statsd, statsite }: MetricServers, log: Log) {
  const sinks = [statsite && openStatsite(statsite, log), statsd && openStatsd(statsd, log)];
  return sinks.filter((sink) => sink !== undefined);
}

function parseServer(key: string, text: string): MetricServer | undefined {
  if (text === "") return undefined;
  return withPrefix(`Invalid ${key}`, () => {
    const { host, port } = splitRpcAddress(text);
    if (port === 0) throw new OperatorError(`address ${text}: invalid port`);
    // As in Go, an empty host means the local host.
    const name = host === "" ? "localhost" : host;
    const ip = parseIp(name);
    return { host: name, ip: ip && formatIp(ip), port };
  });
}

/** The address of a statsd or statsite server. */
export interface MetricServer {
  readonly host: string;
  /** The IP address, or undefined if `host` is a name. */
  readonly ip: string | undefined;
  readonly port: number;
}

interface ServerLink {
  send(text: string): void;
  close(): void;
}

/** Maximum time for which lines are batched, the same as in go-metrics. */
const patience: Millis = 100;

/**
 * Batches metric lines into packets for a server. Lines are dropped while there is no connection.
 */
class ServerSink implements MetricSink {
  isClosed = false;
  readonly #maxBytes: number;
  #link: ServerLink | undefined;
  /** The current batch. It only exceeds `maxBytes` if a single line does. */
  #text = "";
  #bytes = 0;
  #flushTimer: NodeJS.Timeout | undefined;
  #retryTimer: NodeJS.Timeout | undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get connected(): boolean {
    return this.#link !== undefined;
  }

  write(line: string): void {
    if (!this.connected) return;
    const bytes = Buffer.byteLength(line);
    if (this.#bytes + bytes > this.#maxBytes) this.#flush();
    this.#text += line;
    this.#bytes += bytes;
    this.#flushTimer ??= setTimeout(() => this.#flush(), patience);
  }

  attach(link: ServerLink): void {
    if (this.isClosed) link.close();
    else this.#link = link;
  }

  /** Schedules a reconnect after the connection was lost or could not be established. */
  redial(dial: () => void, wait: Millis): void {
    this.#link = undefined;
    if (!this.isClosed) this.#retryTimer = setTimeout(dial, wait);
  }

  close(): void {
    this.#flush();
    this.isClosed = true;
    clearTimeout(this.#retryTimer);
    this.#link?.close();
    this.#link = undefined;
  }

  #flush(): void {
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    if (this.#bytes > 0) this.#link?.send(this.#text);
    this.#text = "";
    this.#bytes = 0;
  }
}

/** The maximum packet size of go-metrics, which avoids IP fragmentation. */
const maxPacketBytes = 1_400;

/** Delay before retrying a failed DNS lookup or connect. */
const retryAfter = seconds(10);

/**
 * An error after this long without errors counts as a new outage and is logged as a warning. A
 * successful send does not prove recovery, because sends to a closed UDP port only fail
 * intermittently.
 */
const outage = minutes(1);

/** Opens a statsd sink, which sends lines over UDP. Metrics are lost while the server is down. */
export function openStatsd({ host, ip, port }: MetricServer, log: Log): ServerSink {
  const sink = new ServerSink(maxPacketBytes);
  let lastTrouble = Number.NEGATIVE_INFINITY;
  const complain = (error: Error | null): void => {
    if (error === null || sink.isClosed) return;
    const facts = { server: formatHostPort(host, port), reason: describeSystemError(error) };
    const now = performance.now();
    if (now - lastTrouble > outage) log.warn(facts, "statsd server cannot be reached");
    else log.debug(facts, "statsd server still cannot be reached");
    lastTrouble = now;
  };
  const fail = (error: Error): void => {
    complain(error);
    sink.redial(dial, retryAfter);
  };
  const connectTo = (address: string): void => {
    const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
    socket.once("error", (error) => {
      socket.close();
      fail(error);
    });
    socket.once("connect", () => {
      // Keep the socket on later errors. The port may be closed now and get a listener later.
      socket.removeAllListeners("error").on("error", complain);
      sink.attach({ send: (text) => socket.send(text, complain), close: () => socket.close() });
    });
    socket.connect(port, address);
  };
  const dial = (): void => {
    if (ip === undefined) lookupOne(host).then(formatIp).then(connectTo, fail);
    else connectTo(ip);
  };
  dial();
  return sink;
}

/** Maximum size of a batch written to statsite. */
const chunkBytes = 4_096;

/** Maximum amount of data buffered for a slow server. */
const maxWaitingBytes = 65_536;

/** Initial reconnect delay, which doubles after each failure. */
const firstRetry: Millis = seconds(1);
const longestRetry: Millis = seconds(30);

/** Opens a statsite sink, which sends lines over TCP and reconnects with exponential backoff. */
export function openStatsite(address: MetricServer, log: Log, wait = firstRetry): ServerSink {
  const { host, ip, port } = address;
  const server = formatHostPort(host, port);
  const sink = new ServerSink(chunkBytes);
  const outlet = new NonBlockingWriter((packets) => {
    log.warn({ server, packets }, "statsite server was too slow, metrics lost");
    return "";
  }, maxWaitingBytes);
  let failures = 0;
  const dial = (): void => {
    const socket = connect({ host: ip ?? host, port, noDelay: true, lookup: socketLookup });
    socket.on("connect", () => {
      sink.attach({
        send: (text) => outlet.write(socket, text),
        close: () => socket.destroySoon(),
      });
      if (failures > 0 && !sink.isClosed) log.info({ server }, "statsite server is reached again");
      failures = 0;
    });
    // Discard incoming data. The socket only emits `close` if it is being read.
    socket.resume();
    socket.on("error", () => {});
    socket.on("close", () => {
      if (sink.isClosed) return;
      const reason = socket.errored ? describeSystemError(socket.errored) : "connection closed";
      if (failures === 0) log.warn({ server, reason }, "statsite server cannot be reached");
      sink.redial(dial, Math.min(wait * 2 ** failures, longestRetry));
      failures += 1;
    });
  };
  dial();
  return sink;
}
