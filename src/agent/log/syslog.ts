import { spawn, spawnSync } from "node:child_process";
import { statSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { OperatorError, prefixed } from "../../base/errors.js";
import { RecordOutlet } from "../../base/record-outlet.js";
import { systemCode } from "../../base/system-texts.js";
import { type Millis, seconds } from "../../base/units.js";
import { tryConnecting } from "../../system/listeners.js";
import { facilityCode, type Level, priorityName, priorityOf } from "./log-levels.js";

/** Where systems have the socket of their syslog daemon; the first one that is there is taken, as in Go. */
const socketPaths = ["/dev/log", "/var/run/syslog", "/var/run/log"];

/** What users of Serf filter by. */
const identity = "serf";

/** How long to wait before a stream that has ended is opened anew. */
const retryAfter: Millis = seconds(1);

/** The longest line that the program `logger` passes on in one piece. */
const maxLine = "64KiB";

/** A way to a syslog daemon. `priority` is facility and severity in one number. */
interface Transport {
  /** False if each priority needs a stream of its own. */
  readonly isShared: boolean;
  /** What stands before the text of a line. */
  headOf(priority: number): string;
  /** A stream that does not keep the agent from ending; undefined if there is none. */
  open(priority: number, onEnd: () => void): Socket | undefined;
}

/** The syslog of this host, in addition to stdout. It never blocks and never throws; what it cannot hold is dropped. */
export class Syslog {
  readonly #transport: Transport;
  readonly #facility: number;
  readonly #wait: Millis;
  /** By priority; under 0 if one is enough for all. */
  readonly #streams = new Map<number, { socket?: Socket | undefined; retryAt: number }>();
  readonly #outlet = new RecordOutlet(
    (lost) => `${this.#head}agent: lines for syslog were dropped count=${lost}\n`,
  );
  /** Of the last line. */
  #head = "";

  /** Throws {@link OperatorError} if there is no such facility, no daemon, or no way to it. */
  static async open(facility: string, paths: readonly string[] = socketPaths): Promise<Syslog> {
    try {
      return new Syslog(facilityCode(facility), await findTransport(paths));
    } catch (error) {
      throw prefixed("Syslog setup failed", error);
    }
  }

  constructor(facility: number, transport: Transport, wait = retryAfter) {
    this.#facility = facility;
    this.#transport = transport;
    this.#wait = wait;
  }

  /** Lines that found no place since the last one that did. */
  get dropped(): number {
    return this.#outlet.lost;
  }

  /** `text` is one line without a newline. */
  write(level: Level, text: string): void {
    const priority = priorityOf(this.#facility, level);
    const socket = this.#socketFor(this.#transport.isShared ? 0 : priority);
    this.#head = this.#transport.headOf(priority);
    this.#outlet.write(socket, `${this.#head}${text}\n`);
  }

  /** Hands over what waits, and ends. */
  close(): void {
    for (const { socket } of this.#streams.values()) socket?.end();
  }

  #socketFor(key: number): Socket | undefined {
    const now = performance.now();
    const known = this.#streams.get(key);
    if (known !== undefined && (known.socket || now < known.retryAt)) return known.socket;
    const forget = (): void => {
      stream.socket = undefined;
    };
    const stream = { socket: this.#transport.open(key, forget), retryAt: now + this.#wait };
    this.#streams.set(key, stream);
    return stream.socket;
  }
}

/**
 * Most daemons take datagrams, which Node.js cannot send on such a socket: the system's own program
 * for that sends them. An addon could as well, but would have to be compiled at each install.
 */
async function findTransport(paths: readonly string[]): Promise<Transport> {
  const tag = `${identity}[${process.pid}]`;
  for (const path of paths) {
    if (!statSync(path, { throwIfNoEntry: false })?.isSocket()) continue;
    const fault = await tryConnecting({ path });
    if (fault === undefined) return daemonStream(path, tag);
    // The socket takes datagrams. Any other fault means that no daemon listens.
    if (systemCode(fault) === "EPROTOTYPE") return loggerProgram(path, tag);
  }
  throw new OperatorError(`Unix syslog delivery error: nobody listens at ${paths.join(", ")}`);
}

/** A daemon that takes connections, such as syslog-ng can be told to. */
function daemonStream(path: string, tag: string): Transport {
  return {
    isShared: true,
    headOf: (priority) => `<${priority}>${stamp(new Date())} ${tag}: `,
    open: (_priority, onEnd) =>
      connect(path).on("error", onEnd).on("close", onEnd).resume().unref(),
  };
}

/** The time as RFC 3164 has it: `Jan  2 15:04:05`. */
function stamp(date: Date): string {
  // ECMAScript fixes this form for all locales: `Mon Jan 02 2006 15:04:05 GMT-0700`.
  const [, month, , , time] = date.toString().split(" ");
  return `${month} ${String(date.getDate()).padStart(2)} ${time}`;
}

/**
 * Sends to syslog with the system's program `logger`, which reads the lines from its stdin.
 *
 * That of util-linux takes the priority in front of each line, so that one process keeps all in
 * order. Others, as busybox's, take it on the command line: one process for each that occurs.
 * Throws {@link OperatorError} if the system does not have the program.
 */
export function loggerProgram(path: string, tag: string): Transport {
  const { error, stdout } = spawnSync("logger", ["--version"], { encoding: "utf8" });
  if (error !== undefined) {
    throw new OperatorError(
      `${path} takes datagrams, which are sent with the program "logger" (of util-linux or busybox), and it cannot be run: ${error.message}`,
      { cause: error },
    );
  }
  const isShared = stdout.includes("util-linux");
  return {
    isShared,
    headOf: (priority) => (isShared ? `<${priority}>` : ""),
    open(priority, onEnd) {
      const flags = isShared
        ? ["--prio-prefix", "--size", maxLine, "--socket", path, "--tag", tag]
        : ["-t", tag, "-p", priorityName(priority)];
      // Detached: a ctrl-C is meant for the agent, which still has something to say then.
      const child = spawn("logger", flags, { stdio: ["pipe", "ignore", "ignore"], detached: true });
      child.on("error", onEnd).on("exit", onEnd).unref();
      // Without file descriptors left there is no pipe, whatever the types say.
      return (child.stdin as Socket | undefined)?.on("error", onEnd).unref();
    },
  };
}
