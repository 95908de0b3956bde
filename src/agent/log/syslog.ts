import { spawn, spawnSync } from "node:child_process";
import { statSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { OperatorError, wrapOperatorError } from "../../base/errors.ts";
import { getErrnoCode } from "../../base/system-errors.ts";
import { type Millis, seconds } from "../../base/units.ts";
import { tryConnect } from "../../system/network/probe.ts";
import { NonBlockingWriter } from "../../system/output/non-blocking-writer.ts";
import {
  formatSyslogPriority,
  type LogLevel,
  parseSyslogFacility,
  toSyslogPriority,
} from "./log-levels.ts";

/** Well-known syslog socket paths. As in Go, the first usable one wins. */
const socketPaths = ["/dev/log", "/var/run/syslog", "/var/run/log"];

/** The syslog tag. It is `serf` so that existing log filters keep working. */
const syslogTag = "serf";

/** Delay before reopening a closed stream. */
const reconnectDelay: Millis = seconds(1);

/** The maximum message size passed to `logger --size`. */
const maxMessageSize = "64KiB";

/** A transport to the syslog daemon. `priority` encodes the facility and severity. */
interface Transport {
  /** Whether one stream carries all priorities. If false, each priority needs its own stream. */
  readonly isShared: boolean;
  /** Returns the header to prepend to a line. */
  formatHeader(priority: number): string;
  /** Opens an unref'd stream, or returns undefined if none can be opened. */
  open(priority: number, onEnd: () => void): Socket | undefined;
}

/**
 * Writes log lines to the local syslog daemon. Writing never blocks or throws. Lines are dropped if
 * the buffer is full.
 */
export class SyslogWriter {
  readonly #transport: Transport;
  readonly #facility: number;
  readonly #retryDelay: Millis;
  /** Streams by priority. A shared transport uses the single key 0. */
  readonly #streams = new Map<number, { socket?: Socket | undefined; retryAt: number }>();
  readonly #writer = new NonBlockingWriter(
    (droppedCount) => `${this.#lastHeader}agent: dropped syslog messages count=${droppedCount}\n`,
  );
  /** The header of the most recent line, reused for the notice about dropped lines. */
  #lastHeader = "";

  /**
   * Connects to the syslog daemon. Throws {@link OperatorError} if the facility is unknown or the
   * daemon is unreachable.
   */
  static async open(
    facility: string,
    paths: readonly string[] = socketPaths,
  ): Promise<SyslogWriter> {
    try {
      return new SyslogWriter(parseSyslogFacility(facility), await findTransport(paths));
    } catch (error) {
      throw wrapOperatorError("Syslog setup failed", error);
    }
  }

  constructor(facility: number, transport: Transport, retryDelay = reconnectDelay) {
    this.#facility = facility;
    this.#transport = transport;
    this.#retryDelay = retryDelay;
  }

  /** The number of lines dropped since the last successful write. */
  get dropped(): number {
    return this.#writer.dropped;
  }

  /** Writes one line. `text` must not contain a newline. */
  write(level: LogLevel, text: string): void {
    const priority = toSyslogPriority(this.#facility, level);
    const socket = this.#getSocket(this.#transport.isShared ? 0 : priority);
    this.#lastHeader = this.#transport.formatHeader(priority);
    this.#writer.write(socket, `${this.#lastHeader}${text}\n`);
  }

  /** Flushes and closes all streams. */
  close(): void {
    for (const { socket } of this.#streams.values()) socket?.end();
  }

  #getSocket(key: number): Socket | undefined {
    const now = performance.now();
    const existing = this.#streams.get(key);
    if (existing !== undefined && (existing.socket || now < existing.retryAt))
      return existing.socket;
    const onEnd = (): void => {
      stream.socket = undefined;
    };
    const stream = { socket: this.#transport.open(key, onEnd), retryAt: now + this.#retryDelay };
    this.#streams.set(key, stream);
    return stream.socket;
  }
}

/**
 * Finds the syslog socket and picks a transport for it. Most daemons use a Unix datagram socket,
 * which Node.js does not support, so in that case lines are piped through the `logger` program.
 * This avoids a native addon, which would have to be compiled on every install.
 */
async function findTransport(paths: readonly string[]): Promise<Transport> {
  const tag = `${syslogTag}[${process.pid}]`;
  for (const path of paths) {
    if (!statSync(path, { throwIfNoEntry: false })?.isSocket()) continue;
    const error = await tryConnect({ path });
    if (error === undefined) return createStreamTransport(path, tag);
    // EPROTOTYPE means that this is a datagram socket. Any other error means that no daemon is
    // listening.
    if (getErrnoCode(error) === "EPROTOTYPE") return createSyslogCommandTransport(path, tag);
  }
  throw new OperatorError(
    `Unix syslog delivery error: no syslog daemon is listening on ${paths.join(", ")}`,
  );
}

/**
 * Creates a transport for a syslog daemon that listens on a Unix stream socket, as syslog-ng can.
 */
function createStreamTransport(path: string, tag: string): Transport {
  return {
    isShared: true,
    formatHeader: (priority) => `<${priority}>${formatTimestamp(new Date())} ${tag}: `,
    open: (_priority, onEnd) =>
      connect(path).on("error", onEnd).on("close", onEnd).resume().unref(),
  };
}

/** Formats an RFC 3164 timestamp, for example `Jan  2 15:04:05`. */
function formatTimestamp(date: Date): string {
  // ECMAScript specifies this format regardless of locale: `Mon Jan 02 2006 15:04:05 GMT-0700`.
  const [, month, , , time] = date.toString().split(" ");
  return `${month} ${String(date.getDate()).padStart(2)} ${time}`;
}

/**
 * Creates a transport that pipes lines to the system's `logger` program.
 *
 * The util-linux version reads a priority prefix from each line, so one process preserves the order
 * of all lines. Other versions, such as BusyBox, take the priority as an argument and need one
 * process per priority. Throws {@link OperatorError} if `logger` cannot be run.
 */
export function createSyslogCommandTransport(path: string, tag: string): Transport {
  const { error, stdout } = spawnSync("logger", ["--version"], { encoding: "utf8" });
  if (error !== undefined) {
    throw new OperatorError(
      `${path} is a datagram socket, which requires the "logger" program; install util-linux or busybox (${error.message})`,
      { cause: error },
    );
  }
  const isShared = stdout.includes("util-linux");
  return {
    isShared,
    formatHeader: (priority) => (isShared ? `<${priority}>` : ""),
    open(priority, onEnd) {
      const flags = isShared
        ? ["--prio-prefix", "--size", maxMessageSize, "--socket", path, "--tag", tag]
        : ["-t", tag, "-p", formatSyslogPriority(priority)];
      // Detach the process so that Ctrl-C does not kill it while the agent is still logging its
      // shutdown.
      const child = spawn("logger", flags, { stdio: ["pipe", "ignore", "ignore"], detached: true });
      child.on("error", onEnd).on("exit", onEnd).unref();
      // Despite its type, `stdin` is undefined if we ran out of file descriptors.
      return (child.stdin as Socket | undefined)?.on("error", onEnd).unref();
    },
  };
}
