import { performance } from "node:perf_hooks";
import { type Address, sameAddress } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import { type Bytes, type Instant, maxTimerDelay } from "../../base/units.js";
import type { SerfEvent, SerfOutput } from "../../serf/events.js";
import type { Serf } from "../../serf/serf.js";
import type { SnapshotRecord } from "../../serf/snapshot.js";
import { closeSockets, type Sockets } from "./sockets.js";

/** Returns the current time on the agent's monotonic clock. */
export function now(): Instant {
  return performance.now();
}

export interface DriverParts extends Sockets {
  /** Called for each Serf event. It must not block, and may call back into the driver. */
  readonly onEvent: (event: SerfEvent) => void;
  /** Called for each snapshot record, if a snapshot is configured. */
  readonly onRecord?: (record: SnapshotRecord) => void;
  /** Called when this node has lost a name conflict and must shut down. */
  readonly onStop: (reason: string) => void;
}

/**
 * Maximum number of datagrams that Node.js reads from a socket per event loop iteration (libuv,
 * `uv__udp_recvmsg`).
 */
const datagramsPerTurn = 32;

/**
 * Maximum number of event loop iterations spent draining the socket before timers run. This covers
 * a full receive buffer, and anything longer is a flood.
 */
const maxReadTurns = 64;

/**
 * Runs the sans-IO {@link Serf} state machine on real sockets and the real clock. After each input
 * it executes the resulting outputs and re-arms a single timer.
 */
export class Driver {
  readonly #serf: Serf;
  readonly #parts: DriverParts;
  #sockets: Sockets;
  #timer: NodeJS.Timeout | undefined;
  /** The deadline of the armed timer, or infinity if none is armed. */
  #armedFor: Instant = Number.POSITIVE_INFINITY;
  /** Total number of datagrams received. */
  #datagrams = 0;
  #settling = false;
  #stopped: Promise<unknown> | undefined;

  constructor(serf: Serf, parts: DriverParts) {
    this.#serf = serf;
    this.#parts = parts;
    this.#sockets = parts;
  }

  start(): void {
    this.#listen();
    this.feed((at) => this.#serf.start(at));
  }

  /**
   * Switches to new sockets and closes the old ones. Streams in flight on the old sockets run into
   * their timeouts.
   */
  async replaceSockets(sockets: Sockets): Promise<void> {
    const old = this.#stopped === undefined ? this.#sockets : sockets;
    if (old !== sockets) {
      this.#sockets = sockets;
      this.#listen();
    }
    await closeSockets(old);
  }

  /** The number of datagrams that could not be sent. */
  get sendErrors(): number {
    return this.#sockets.udp.sendErrors;
  }

  #listen(): void {
    const { udp, tcp } = this.#sockets;
    const serf = this.#serf;
    udp.start((from, payload) => {
      this.#datagrams += 1;
      this.feed((at) => serf.receivePacket(at, from, payload));
    });
    tcp.start({
      accept: (from: Address) => this.feed((at) => serf.acceptStream(at, from)),
      stands: (stream) => serf.streamConnected(stream),
      receive: (stream, chunk) => this.feed((at) => serf.receiveStream(at, stream, chunk)),
      closed: (stream, reason, refused) =>
        this.feed((at) => serf.streamClosed(at, stream, reason, refused)),
    });
  }

  /**
   * Applies one input to the state machine and executes the resulting outputs. If `input` throws,
   * for example an {@link OperatorError} from a command, the outputs are still executed before the
   * error propagates.
   */
  feed<Result>(input: (now: Instant) => Result): Result {
    try {
      return input(now());
    } finally {
      this.#settle();
    }
  }

  /**
   * Dispatches a command that completes asynchronously. Rejects with {@link OperatorError} if it
   * reports an error.
   */
  command(input: (now: Instant, done: (fault?: string) => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const done = (fault?: string) =>
        fault === undefined ? resolve() : reject(new OperatorError(fault));
      this.feed((at) => input(at, done));
    });
  }

  /** Closes the sockets without notifying other members. */
  async stop(): Promise<void> {
    clearTimeout(this.#timer);
    this.#stopped ??= closeSockets(this.#sockets);
    await this.#stopped;
  }

  #settle(): void {
    // Guard against reentrancy. If an event triggers another input, the outer loop executes its
    // outputs after the current ones.
    if (this.#settling || this.#stopped !== undefined) return;
    this.#settling = true;
    try {
      for (let outputs = this.#serf.drain(); outputs.length > 0; outputs = this.#serf.drain()) {
        for (const output of outputs) this.#carryOut(output);
      }
    } finally {
      this.#settling = false;
    }
    this.#arm();
  }

  #carryOut(output: SerfOutput): void {
    const { tcp } = this.#sockets;
    switch (output.kind) {
      case "packet":
        this.#send(output.to, output.payload);
        return;
      case "dial":
        tcp.dial(output.stream, output.to);
        return;
      case "write":
        tcp.write(output.stream, output.bytes);
        return;
      case "close":
        tcp.close(output.stream);
        return;
      case "event":
        this.#parts.onEvent(output.event);
        return;
      case "record":
        this.#parts.onRecord?.(output.record);
        return;
      case "stop":
        this.#parts.onStop(output.reason);
    }
  }

  /**
   * Sends a packet. Packets to the local node bypass the network, because the host may have lost
   * that address.
   */
  #send(to: Address, payload: Bytes): void {
    const { address } = this.#serf.local;
    if (!sameAddress(to, address)) {
      this.#sockets.udp.send(to, payload);
      return;
    }
    setImmediate(() => {
      if (!this.#stopped) this.feed((at) => this.#serf.receivePacket(at, address, payload));
    });
  }

  /**
   * Arms the timer for the next deadline. An early wakeup is harmless, so the timer is only reset
   * for an earlier deadline.
   */
  #arm(): void {
    const deadline = this.#serf.deadline();
    if (deadline === undefined || deadline >= this.#armedFor) return;
    clearTimeout(this.#timer);
    this.#armedFor = deadline;
    const wait = Math.min(Math.max(Math.ceil(deadline - now()), 0), maxTimerDelay);
    this.#timer = setTimeout(() => this.#fire(maxReadTurns), wait);
  }

  /**
   * Drains the UDP socket and then handles expired deadlines. Node.js runs timers before it polls
   * sockets, so after a stall, acks that are already in the receive buffer would otherwise count as
   * missing.
   */
  #fire(turns: number): void {
    const before = this.#datagrams;
    setImmediate(() => {
      if (this.#datagrams - before >= datagramsPerTurn && turns > 1) {
        this.#fire(turns - 1);
        return;
      }
      this.#armedFor = Number.POSITIVE_INFINITY;
      if (!this.#stopped) this.feed((at) => this.#serf.handleTimeout(at));
    });
  }
}
