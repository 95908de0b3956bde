import type { Address } from "../../base/address.js";
import { assert } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Random } from "../../base/random.js";
import type { TimerCallback } from "../../base/timers.js";
import type { Bytes, Instant } from "../../base/units.js";
import type { SerfConfig } from "../../serf/config.js";
import type { SerfOutput } from "../../serf/events.js";
import { Serf } from "../../serf/serf.js";
import type { SnapshotState } from "../../serf/snapshot.js";
import type { JoinResult } from "../../swim/join.js";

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

const ignore = (): void => {};
export const silent: Log = {
  trace: ignore,
  debug: ignore,
  info: ignore,
  warn: ignore,
  error: ignore,
};

/**
 * A process clock that reads `offset` at virtual time 0 and advances at `rate` times virtual time.
 */
export interface DriftingClock {
  readonly offset: Instant;
  readonly rate: number;
}

export interface ProcessOptions {
  readonly clock?: DriftingClock;
  /** Persists the node's keyring. Throws {@link OperatorError} on failure. */
  readonly saveKeyring?: (keys: readonly Bytes[]) => void;
  /** Creates a replacement for {@link Serf}, such as a deliberately broken mutant. */
  readonly newSerf?: ((...parts: ConstructorParameters<typeof Serf>) => Serf) | undefined;
}

/** The simulator services that a process depends on. */
interface Surroundings {
  readonly now: Instant;
  readonly observer: { touched?(process: Process): void } | undefined;
  at(when: Instant, sleeper: Process): void;
  carryOut(process: Process, output: SerfOutput): void;
}

/**
 * One simulated process of a node, from its start until it leaves or crashes. It drives {@link
 * Serf} the way the agent's driver does: dispatch one input, execute the drained outputs, arm one
 * timer.
 */
export class Process {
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
  /** Whether, while blocked, a task that tries to send hangs until the process is unblocked. */
  hangs = false;
  readonly #world: Surroundings;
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
  /** Timers that hang on a send: one per periodic task, probe and relayed ping. */
  readonly #held: TimerCallback[] = [];

  constructor(
    world: Surroundings,
    node: number,
    config: SerfConfig,
    random: Random,
    options: ProcessOptions,
  ) {
    const { newSerf = (...parts) => new Serf(...parts), saveKeyring = ignore } = options;
    this.#world = world;
    this.#clock = options.clock ?? { offset: 0, rate: 1 };
    this.node = node;
    this.name = config.name;
    this.address = config.advertise;
    this.startedAt = world.now;
    this.recovered = config.snapshot;
    this.serf = newSerf(config, {
      random,
      logs: { serf: silent, swim: silent },
      saveKeyring,
      sendTimers: (timers) => ({
        at: (when, run) =>
          timers.at(when, (now) => (this.blocked && this.hangs ? this.#held.push(run) : run(now))),
      }),
      nonce: () => Uint8Array.from({ length: 12 }, () => Math.floor(random.next() * 256)),
    });
  }

  /** The current time on the process's own clock. */
  get now(): Instant {
    return this.#clock.offset + this.#world.now * this.#clock.rate;
  }

  /** Whether the process is up and not paused. */
  get runs(): boolean {
    return this.up && !this.paused;
  }

  /** Whether input is handled immediately. */
  get #reads(): boolean {
    return this.runs && !this.blocked;
  }

  /** Applies one input and executes the resulting outputs. */
  feed<Result>(input: (now: Instant) => Result): Result {
    assert(this.runs, "only a process that runs takes inputs");
    try {
      return input(this.now);
    } finally {
      this.#settle();
    }
  }

  join(
    others: readonly { readonly address: Address }[],
    replay = false,
    done: (result: JoinResult) => void = ignore,
  ): void {
    const targets = others.map(({ address }) => address);
    this.feed((now) => this.serf.join(now, targets, replay, done));
  }

  /** Delivers a stream event now, or when the process resumes reading. */
  offer(input: (now: Instant) => void): void {
    if (this.#reads) this.feed(input);
    else if (this.up) this.#inbox.push(() => this.offer(input));
  }

  /** Delivers a datagram now, or when the process resumes reading. */
  receive(from: Address, payload: Bytes): void {
    if (this.#reads) {
      this.serf.receivePacket(this.now, from, payload);
      this.#settle();
    } else if (this.up && this.#inboxBytes + payload.length <= socketBufferBytes) {
      this.#inboxBytes += payload.length;
      this.#inbox.push(() => this.receive(from, payload));
    }
  }

  /** Called when a timer fires. Ignores timers that an earlier one has superseded. */
  handleTimer(): void {
    if (this.#wakeAt === this.#world.now && this.runs) this.wake();
  }

  wake(): void {
    this.#wakeAt = Number.POSITIVE_INFINITY;
    this.serf.handleTimeout(this.now);
    this.#settle();
  }

  /**
   * After a pause or block, sends the queued outputs and then handles the queued input. Does
   * nothing while the process is still not reading.
   */
  catchUp(): void {
    if (!this.#reads) return;
    if (this.#held.length > 0) {
      this.feed((now) => {
        for (const run of this.#held.splice(0)) run(now);
      });
    }
    for (const output of this.#unsent.splice(0)) this.#world.carryOut(this, output);
    this.#inboxBytes = 0;
    for (const input of this.#inbox.splice(0)) input();
  }

  #settle(): void {
    for (let outputs = this.serf.drain(); outputs.length > 0; outputs = this.serf.drain()) {
      for (const output of outputs) {
        if (!this.up) break;
        if (!this.blocked || !isMessage(output)) this.#world.carryOut(this, output);
        else if (this.#unsent.length < maxUnsent) this.#unsent.push(output);
      }
    }
    if (!this.up) return;
    this.#world.observer?.touched?.(this);
    this.#arm();
  }

  /**
   * Mirrors the agent's timer: whole milliseconds, at least one, and replaced only by an earlier
   * deadline.
   */
  #arm(): void {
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
