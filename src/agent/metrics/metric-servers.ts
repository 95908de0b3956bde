import { createSocket } from "node:dgram";
import { connect } from "node:net";
import { formatHostPort, formatIp, parseIp } from "../../base/address.js";
import { OperatorError, withPrefix } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { RecordOutlet } from "../../base/record-outlet.js";
import { type Millis, minutes, seconds } from "../../base/units.js";
import { systemReason } from "../../system/system-errors.js";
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
 * The servers that an operator named; to one that is refused nothing is sent. A name that is not known yet is no
 * error: it is looked up again later.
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
    // Go takes an empty host for this one.
    const name = host === "" ? "localhost" : host;
    const ip = parseIp(name);
    return { host: name, ip: ip && formatIp(ip), port };
  });
}

/** Where metrics are sent. */
export interface MetricServer {
  readonly host: string;
  /** Undefined if `host` is a name. */
  readonly ip: string | undefined;
  readonly port: number;
}

interface ServerLink {
  send(text: string): void;
  close(): void;
}

/** How long a line waits for others, as in go-metrics. */
const patience: Millis = 100;

/** Gathers lines for a server, so that many travel in one packet. While there is no link they are dropped. */
class ServerSink implements MetricSink {
  isClosed = false;
  readonly #maxBytes: number;
  #link: ServerLink | undefined;
  /** At most `maxBytes`, or one line that is longer. */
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

  /** The link is lost, or could not be made. */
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

/** What go-metrics puts into a packet at most: it passes everywhere in one piece. */
const maxPacketBytes = 1_400;

/** How long to wait before a name is looked up again that could not be. */
const retryAfter = seconds(10);

/**
 * Trouble after so long without is news. A port without a listener refuses one packet and keeps
 * silent about the next, so that a packet that was sent means nothing.
 */
const outage = minutes(1);

/** A statsd server: lines in UDP packets, which get lost while it is not there. */
export function openStatsd({ host, ip, port }: MetricServer, log: Log): ServerSink {
  const sink = new ServerSink(maxPacketBytes);
  let lastTrouble = Number.NEGATIVE_INFINITY;
  const complain = (error: Error | null): void => {
    if (error === null || sink.isClosed) return;
    const facts = { server: formatHostPort(host, port), reason: systemReason(error) };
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
      // A port without a listener says so now and then, and may be served later.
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

/** How many lines are written at once. */
const chunkBytes = 4_096;

/** What may wait for a server that reads too slowly. */
const maxWaitingBytes = 65_536;

/** How long to wait before connecting anew, doubled after each failure. */
const firstRetry: Millis = seconds(1);
const longestRetry: Millis = seconds(30);

/** A statsite server: lines on a TCP connection that is made anew whenever it breaks. */
export function openStatsite(address: MetricServer, log: Log, wait = firstRetry): ServerSink {
  const { host, ip, port } = address;
  const server = formatHostPort(host, port);
  const sink = new ServerSink(chunkBytes);
  const outlet = new RecordOutlet((packets) => {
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
    // The server says nothing of interest, but only a reader sees its end.
    socket.resume();
    socket.on("error", () => {});
    socket.on("close", () => {
      if (sink.isClosed) return;
      const reason = socket.errored ? systemReason(socket.errored) : "connection closed";
      if (failures === 0) log.warn({ server, reason }, "statsite server cannot be reached");
      sink.redial(dial, Math.min(wait * 2 ** failures, longestRetry));
      failures += 1;
    });
  };
  dial();
  return sink;
}
