import type { Address } from "../base/address.js";
import type { CancelTimer } from "../base/timers.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { SwimContext } from "./context.js";
import type { SwimMember } from "./member.js";
import { type HeldStream, maxHoldTime, type StreamOutcome } from "./stream-manager.js";
import { createWatchPing, isHoldAck } from "./watch-messages.js";

/**
 * How a connection is kept open.
 *
 * - `acked`: it starts with a ping. A gossipd agent acks and keeps the connection open. Any other
 *   agent acks and closes it.
 * - `idle`: nothing is sent, so the peer waits for a request until its stream timeout.
 */
type HoldMode = "acked" | "idle";

/** Serf closes an idle stream after this time and logs two errors, unless its profile is `local`. */
const serfStreamTimeout: Millis = seconds(10);

/** The time after which a connection is replaced. It leaves a margin before the peer's timeout. */
const lifetimes: Readonly<Record<HoldMode, Millis>> = {
  acked: (2 / 3) * maxHoldTime,
  idle: 0.8 * serfStreamTimeout,
};

/** How long the old connection stays open after its replacement was dialled. */
const overlap: Millis = 500;

/**
 * The delays between consecutive failed attempts. The first ones are short, because the listener of
 * a dying process can still accept a connection.
 */
const redialDelays: readonly Millis[] = [0, 5, 25, 250, 500, 1_000, 4_000, 15_000, 60_000];

/** The position in {@link redialDelays} after a refusal, when the process is known to be gone. */
const attemptsAfterRefusal = 3;

/** A connection that ends sooner than this counts as a failed attempt. */
const minStableTime: Millis = seconds(1);

/**
 * Keeps a TCP connection open to a member's gossip port, and reports when the member's host starts
 * to refuse connections. The kernel closes a crashed process's connections immediately, so this
 * takes two round trips. See member-watcher.ts.
 */
export class HeldConnection {
  readonly address: Address;
  readonly #ctx: SwimContext;
  readonly #name: string;
  readonly #onRefused: (now: Instant) => void;
  #current: HeldStream | undefined;
  #cancelNextDial: CancelTimer = () => {};
  #failedAttempts = 0;
  /** Whether the member has acked since the last refusal. Only then does a refusal suggest a crash. */
  #wasReachable = false;
  /** Whether the member is assumed to tolerate an idle connection for its whole lifetime. */
  #canIdle: boolean;
  /** Whether the peer closed the last idle connection and has not refused one since. */
  #wasIdleClosed = false;

  constructor(ctx: SwimContext, { address, name }: SwimMember, onRefused: (now: Instant) => void) {
    this.address = address;
    this.#ctx = ctx;
    this.#name = name;
    this.#onRefused = onRefused;
    this.#canIdle = ctx.config.timing.streamTimeout >= serfStreamTimeout;
  }

  open(now: Instant): void {
    this.#dial(now, "acked");
  }

  close(): void {
    this.#cancelNextDial();
    this.#current?.close();
    this.#current = undefined;
  }

  #dial(now: Instant, mode: HoldMode): void {
    const { host, local, streams } = this.#ctx;
    // The jitter spreads the renewals of connections that were opened together.
    const deadline = now + lifetimes[mode] * (1 - host.random.next() / 10);
    const ping = mode === "acked" ? createWatchPing(0, this.#name, local.name) : undefined;
    const stream = streams.hold(this.address, ping, deadline, (time, outcome) => {
      // A connection that has been replaced needs no action, because it is closed at its deadline.
      if (this.#current !== stream) return;
      if (outcome.kind === "ack") this.#handleAck(time, isHoldAck(outcome));
      else {
        const wasStable = stream.status.connected && time - now >= minStableTime;
        if (wasStable) this.#failedAttempts = 0;
        // If the deadline has passed, the peer timed out only because the local process was paused.
        if (mode === "idle") this.#wasIdleClosed = stream.status.connected && time < deadline;
        this.#handleEnd(time, outcome);
      }
    });
    this.#current = stream;
    this.#scheduleDial(deadline - overlap, mode);
  }

  #handleAck(now: Instant, isHeld: boolean): void {
    this.#wasReachable = true;
    // A running peer that closed an idle connection has a shorter timeout, and would log errors for
    // each new idle connection.
    if (this.#wasIdleClosed) this.#canIdle = false;
    this.#wasIdleClosed = false;
    if (!isHeld && this.#canIdle) this.#dial(now, "idle");
  }

  #handleEnd(now: Instant, outcome: StreamOutcome): void {
    const isRefused = outcome.kind === "failure" && outcome.refused === true;
    if (isRefused) this.#failedAttempts = Math.max(this.#failedAttempts, attemptsAfterRefusal);
    const delay = redialDelays[Math.min(this.#failedAttempts, redialDelays.length - 1)] ?? 0;
    this.#failedAttempts += 1;
    // The next connection starts with a ping, because another program may be listening by then.
    this.#scheduleDial(now + delay, "acked");
    if (!isRefused) return;
    this.#wasIdleClosed = false;
    if (this.#wasReachable) this.#onRefused(now);
    this.#wasReachable = false;
  }

  #scheduleDial(when: Instant, mode: HoldMode): void {
    this.#cancelNextDial();
    this.#cancelNextDial = this.#ctx.host.timers.cancellableAt(when, (now) =>
      this.#dial(now, mode),
    );
  }
}
