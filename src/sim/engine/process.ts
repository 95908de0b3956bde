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

/** What a process that does not read can have waiting; what comes then is dropped (Linux: rmem_max). */
const socketBufferBytes = 212_992;

/** What a blocked process can want to send; what it wants then is dropped. More than minutes of gossip. */
const maxUnsent = 65_536;

const ignore = (): void => {};
export const silent: Log = {
  trace: ignore,
  debug: ignore,
  info: ignore,
  warn: ignore,
  error: ignore,
};

/** It shows `offset` at virtual time 0, and runs too fast or too slow unless `rate` is 1. */
export interface DriftingClock {
  readonly offset: Instant;
  readonly rate: number;
}

export interface ProcessOptions {
  readonly clock?: DriftingClock;
  /** Where the node keeps its keys; throws {@link OperatorError}. */
  readonly saveKeyring?: (keys: readonly Bytes[]) => void;
  /** Another member than {@link Serf}: one that is broken on purpose. */
  readonly newSerf?: ((...parts: ConstructorParameters<typeof Serf>) => Serf) | undefined;
}

/** What a process asks of the world around it. */
interface Surroundings {
  readonly now: Instant;
  readonly observer: { touched?(process: Process): void } | undefined;
  at(when: Instant, sleeper: Process): void;
  carryOut(process: Process, output: SerfOutput): void;
}

/**
 * One life of a node, from a start to the leave or crash that ends it. It drives its {@link Serf} as the
 * agent's driver does: feed one input, carry out what was drained, arm one timer.
 */
export class Process {
  /** The node that it is a life of. */
  readonly node: number;
  readonly name: string;
  address: Address;
  readonly serf: Serf;
  readonly startedAt: Instant;
  /** What its disk told it when it was started; undefined without a snapshot. */
  readonly recovered: SnapshotState | undefined;
  /** False once it has ended, however that came. */
  up = true;
  /** True while its event loop stands still. */
  paused = false;
  /** True while it neither sends nor handles messages, though its timers run. */
  blocked = false;
  /** True if, blocked, whatever wants to send stops there and comes no further. */
  hangs = false;
  readonly #world: Surroundings;
  readonly #clock: DriftingClock;
  /** In virtual time; infinite while no timer is armed. */
  #wakeAt: Instant = Number.POSITIVE_INFINITY;
  /** What came while it did not read; datagrams up to {@link socketBufferBytes}. */
  readonly #inbox: (() => void)[] = [];
  #inboxBytes = 0;
  /** What it wanted to send while it was blocked, in order; up to {@link maxUnsent}. */
  readonly #unsent: SerfOutput[] = [];
  /** What was about to send then: one for each periodic task, probe and relayed ping. */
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

  /** What its own clock shows. */
  get now(): Instant {
    return this.#clock.offset + this.#world.now * this.#clock.rate;
  }

  /** True if it is up and its event loop runs. */
  get runs(): boolean {
    return this.up && !this.paused;
  }

  /** True if what comes to it is handled at once. */
  get #reads(): boolean {
    return this.runs && !this.blocked;
  }

  /** Gives it one input, and does what it wants done. */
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

  /** Gives it news of a connection, at once or when it reads again. */
  offer(input: (now: Instant) => void): void {
    if (this.#reads) this.feed(input);
    else if (this.up) this.#inbox.push(() => this.offer(input));
  }

  /** Gives it a datagram, at once or when it reads again. */
  receive(from: Address, payload: Bytes): void {
    if (this.#reads) {
      this.serf.receivePacket(this.now, from, payload);
      this.#settle();
    } else if (this.up && this.#inboxBytes + payload.length <= socketBufferBytes) {
      this.#inboxBytes += payload.length;
      this.#inbox.push(() => this.receive(from, payload));
    }
  }

  /** A timer is due, though an earlier one may have replaced it. */
  handleTimer(): void {
    if (this.#wakeAt === this.#world.now && this.runs) this.wake();
  }

  wake(): void {
    this.#wakeAt = Number.POSITIVE_INFINITY;
    this.serf.handleTimeout(this.now);
    this.#settle();
  }

  /** Does what it could not do while it stood still or was blocked, if it can now: it sends, then reads. */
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

  /** As the driver's timer: in whole milliseconds, at least one, and only replaced by an earlier one. */
  #arm(): void {
    const deadline = this.serf.deadline();
    if (deadline === undefined) return;
    const wakeAt = this.#world.now + Math.max(1, Math.ceil(deadline - this.now)) / this.#clock.rate;
    if (wakeAt >= this.#wakeAt) return;
    this.#wakeAt = wakeAt;
    this.#world.at(wakeAt, this);
  }
}

/** True for what goes to another process. */
function isMessage({ kind }: SerfOutput): boolean {
  return kind === "packet" || kind === "dial" || kind === "write" || kind === "close";
}
