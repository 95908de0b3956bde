import type { Address } from "../../base/cluster/address.ts";
import { assert, catchOperatorError } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import type { RandomSource } from "../../base/random.ts";
import type { TimerCallback } from "../../base/time/timers.ts";
import type { Bytes, Instant } from "../../base/units.ts";
import type { SerfConfig } from "../../serf/config.ts";
import type { SerfOutput } from "../../serf/events.ts";
import { Serf } from "../../serf/serf.ts";
import type { SnapshotState } from "../../serf/snapshot/snapshot.ts";
import type { JoinResult } from "../../swim/join.ts";

/**
 * Size of the UDP receive buffer (Linux rmem_max). While the process is not reading, further
 * datagrams are dropped.
 */
const socketBufferBytes = 212_992;

/**
 * Maximum outputs queued by a blocked process, enough for several minutes of gossip. Further
 * outputs are dropped.
 */
const maxUnsent = 65_536;

const noop = (): void => {};
export const noopLogger: StructuredLogger = {
  trace: noop,
  debug: noop,
  info: noop,
  warn: noop,
  error: noop,
};

/**
 * A process clock that reads `offset` at virtual time 0 and advances at `rate` times virtual time.
 */
export interface DriftingClock {
  readonly offset: Instant;
  readonly rate: number;
}

export interface SimProcessOptions {
  readonly clock?: DriftingClock;
  /** Persists the node's keyring. Throws {@link OperatorError} on failure. */
  readonly saveKeyring?: (keys: readonly Bytes[]) => void;
  /**
   * Creates a replacement for {@link Serf}, such as a version with a deliberate bug for mutation
   * testing.
   */
  readonly createSerf?: ((...args: ConstructorParameters<typeof Serf>) => Serf) | undefined;
}

/** The simulator services that a process depends on. */
interface ProcessDeps {
  readonly now: Instant;
  readonly observer: { onStep?(process: SimProcess): void } | undefined;
  at(when: Instant, process: SimProcess): void;
  execute(process: SimProcess, output: SerfOutput): void;
}

/**
 * One simulated process of a node, from its start until it leaves or crashes. It drives {@link
 * Serf} the way the agent's driver does: dispatch one input, execute the drained outputs, arm one
 * timer.
 */
export class SimProcess {
  /** Index of the node that this process belongs to. */
  readonly node: number;
  readonly name: string;
  address: Address;
  readonly serf: Serf;
  readonly startedAt: Instant;
  /** The state recovered from the snapshot at startup, or undefined if snapshots are disabled. */
  readonly recovered: SnapshotState | undefined;
  /** False once the process has ended for any reason. */
  up = true;
  /** Whether the event loop is paused. */
  paused = false;
  /** Whether message sending and handling are blocked. Timers still run. */
  blocked = false;
  /**
   * Whether a task that tries to send while the process is blocked is suspended until it is
   * unblocked.
   */
  hangs = false;
  readonly #world: ProcessDeps;
  readonly #clock: DriftingClock;
  /** Virtual time of the armed timer, or infinity if none is armed. */
  #wakeAt: Instant = Number.POSITIVE_INFINITY;
  /**
   * Input received while the process was not reading. Datagrams are limited to {@link
   * socketBufferBytes}.
   */
  readonly #inbox: (() => void)[] = [];
  #inboxBytes = 0;
  /** Outputs queued while the process was blocked, in order. Holds at most {@link maxUnsent}. */
  readonly #unsent: SerfOutput[] = [];
  /**
   * Timer callbacks that are suspended on a send while the process is blocked. There is one per
   * periodic task, probe and relayed ping.
   */
  readonly #heldTimers: TimerCallback[] = [];

  constructor(
    world: ProcessDeps,
    node: number,
    config: SerfConfig,
    random: RandomSource,
    options: SimProcessOptions,
  ) {
    const { createSerf = (...args) => new Serf(...args), saveKeyring = noop } = options;
    this.#world = world;
    this.#clock = options.clock ?? { offset: 0, rate: 1 };
    this.node = node;
    this.name = config.name;
    this.address = config.advertise;
    this.startedAt = world.now;
    this.recovered = config.snapshot;
    this.serf = createSerf(config, {
      random,
      logs: { serf: noopLogger, swim: noopLogger },
      saveKeyring: (keys, done) => done(catchOperatorError(() => saveKeyring(keys))?.message),
      sendTimers: (timers) => ({
        at: (when, run) =>
          timers.at(when, (now) =>
            this.blocked && this.hangs ? this.#heldTimers.push(run) : run(now),
          ),
      }),
      nonce: () => Uint8Array.from({ length: 12 }, () => Math.floor(random.next() * 256)),
    });
  }

  /** The current time on the process's own clock. */
  get now(): Instant {
    return this.#clock.offset + this.#world.now * this.#clock.rate;
  }

  /** Whether the process is up and not paused. */
  get isRunning(): boolean {
    return this.up && !this.paused;
  }

  /** Whether input is handled immediately. */
  get #isReading(): boolean {
    return this.isRunning && !this.blocked;
  }

  /** Applies one input and executes the resulting outputs. */
  dispatch<Result>(input: (now: Instant) => Result): Result {
    assert(this.isRunning, "a process must be running to accept input");
    try {
      return input(this.now);
    } finally {
      this.#flushOutputs();
    }
  }

  join(
    seeds: readonly { readonly address: Address }[],
    replay = false,
    done: (result: JoinResult) => void = noop,
  ): void {
    const targets = seeds.map(({ address }) => address);
    this.dispatch((now) => this.serf.join(now, targets, replay, done));
  }

  /** Delivers a stream event now, or when the process resumes reading. */
  deliver(input: (now: Instant) => void): void {
    if (this.#isReading) this.dispatch(input);
    else if (this.up) this.#inbox.push(() => this.deliver(input));
  }

  /** Delivers a datagram now, or when the process resumes reading. */
  receive(from: Address, payload: Bytes): void {
    if (this.#isReading) {
      this.serf.receivePacket(this.now, from, payload);
      this.#flushOutputs();
    } else if (this.up && this.#inboxBytes + payload.length <= socketBufferBytes) {
      this.#inboxBytes += payload.length;
      this.#inbox.push(() => this.receive(from, payload));
    }
  }

  /**
   * Called when a timer fires. Ignores a stale timer that was replaced by one with an earlier
   * deadline.
   */
  handleTimer(): void {
    if (this.#wakeAt === this.#world.now && this.isRunning) this.wake();
  }

  wake(): void {
    this.#wakeAt = Number.POSITIVE_INFINITY;
    this.serf.handleTimeout(this.now);
    this.#flushOutputs();
  }

  /**
   * After a pause or block, sends the queued outputs and then handles the queued input. Does
   * nothing while the process is still not reading.
   */
  catchUp(): void {
    if (!this.#isReading) return;
    if (this.#heldTimers.length > 0) {
      this.dispatch((now) => {
        for (const run of this.#heldTimers.splice(0)) run(now);
      });
    }
    for (const output of this.#unsent.splice(0)) this.#world.execute(this, output);
    this.#inboxBytes = 0;
    for (const input of this.#inbox.splice(0)) input();
  }

  #flushOutputs(): void {
    for (let outputs = this.serf.drain(); outputs.length > 0; outputs = this.serf.drain()) {
      for (const output of outputs) {
        if (!this.up) break;
        if (!this.blocked || !isMessage(output)) this.#world.execute(this, output);
        else if (this.#unsent.length < maxUnsent) this.#unsent.push(output);
      }
    }
    if (!this.up) return;
    this.#world.observer?.onStep?.(this);
    this.#armTimer();
  }

  /**
   * Arms the timer for the node's next deadline. Like the agent's timer, it waits for whole
   * milliseconds, at least one, and is replaced only by an earlier deadline.
   */
  #armTimer(): void {
    const deadline = this.serf.deadline();
    if (deadline === undefined) return;
    const wakeAt = this.#world.now + Math.max(1, Math.ceil(deadline - this.now)) / this.#clock.rate;
    if (wakeAt >= this.#wakeAt) return;
    this.#wakeAt = wakeAt;
    this.#world.at(wakeAt, this);
  }
}

/** Returns true for outputs that are sent to another process. */
function isMessage({ kind }: SerfOutput): boolean {
  return kind === "packet" || kind === "dial" || kind === "write" || kind === "close";
}
