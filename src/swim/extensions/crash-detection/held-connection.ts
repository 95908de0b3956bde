import { type Address, isSameAddress } from "../../../base/cluster/address.ts";
import type { CancelTimer } from "../../../base/time/timers.ts";
import { type Instant, type Millis, seconds } from "../../../base/units.ts";
import type { SwimContext } from "../../context.ts";
import { isDeadOrLeft, type SwimMember } from "../../members/member.ts";
import {
  closedByPeerReason,
  type HeldStream,
  maxHoldTime,
  type StreamOutcome,
} from "../../transport/stream-manager.ts";
import { createWatchPing, isHoldAck, readObservedPort } from "../watch-messages.ts";

/**
 * How a connection is kept open.
 *
 * - `acked`: it starts with a ping. A gossipd agent acks and keeps the connection open. Any other
 *   agent acks and closes it.
 * - `extended`: like `acked`, but it lasts longer, because the last ack showed that the peer is a
 *   gossipd agent.
 * - `idle`: nothing is sent, so the peer waits for a request until its stream timeout.
 */
type HoldMode = "acked" | "extended" | "idle";

/** Serf closes an idle stream after this time and logs two errors, unless its profile is `local`. */
const serfStreamTimeout: Millis = seconds(10);

/** The time after which a connection is replaced. It leaves a margin before the peer's timeout. */
const lifetimes: Readonly<Record<HoldMode, Millis>> = {
  acked: seconds(60),
  extended: (2 / 3) * maxHoldTime,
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
 * The number of consecutive idle connections that a running peer must close early before no more are
 * opened. A single close can also be a quick restart.
 */
const maxIdleCloses = 2;

export interface HeldConnectionListener {
  /** Called when the other end closes a connection that should have stayed open. */
  handleClose(now: Instant, member: SwimMember): void;
  /** Called when the host of a member that was reachable starts to refuse connections. */
  handleRefusal(now: Instant, member: SwimMember): void;
}

/**
 * Keeps a TCP connection open to a member's gossip port, and reports when the member closes it. The
 * kernel closes a crashed process's connections immediately. See member-watcher.ts.
 */
export class HeldConnection {
  readonly address: Address;
  /**
   * Whether a proxy, such as a service mesh's sidecar, terminates the connections to the member.
   * Undefined if the member does not report the source port.
   */
  isProxied: boolean | undefined;
  readonly #ctx: SwimContext;
  readonly #name: string;
  readonly #listener: HeldConnectionListener;
  #current: HeldStream | undefined;
  #cancelNextDial: CancelTimer = () => {};
  #failedAttempts = 0;
  /** Whether the member has acked since the last refusal. Only then does a refusal suggest a crash. */
  #wasReachable = false;
  /** Whether the member is assumed to tolerate an idle connection for its whole lifetime. */
  #canIdle: boolean;
  /** Whether the peer closed the last idle connection and has not refused one since. */
  #wasIdleClosed = false;
  /** The number of consecutive idle connections that the peer closed early and then acked a ping. */
  #idleCloses = 0;

  constructor(ctx: SwimContext, { address, name }: SwimMember, listener: HeldConnectionListener) {
    this.address = address;
    this.#ctx = ctx;
    this.#name = name;
    this.#listener = listener;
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
    // The connection carries only this ping, so any sequence number identifies its ack.
    const ping = mode === "idle" ? undefined : createWatchPing(1, this.#name, local.name);
    // Until the ping is acked, any program may have accepted the connection.
    let isMemberListening = mode === "idle";
    const stream = streams.hold(this.address, ping, deadline, (time, outcome) => {
      // If the deadline has passed, the peer timed out only because the local process was paused.
      const isEarly = stream.status.connected && time < deadline;
      if (isEarly && isMemberListening) this.#reportClose(time, outcome);
      if (mode === "idle" && stream.status.connected && !isEarly) this.#idleCloses = 0;
      // A connection that has been replaced needs no action, because it is closed at its deadline.
      if (this.#current !== stream) return;
      if (outcome.kind === "ack") {
        isMemberListening = true;
        const observedPort = readObservedPort(outcome);
        this.#detectProxy(stream, observedPort);
        this.#scheduleDial(deadline - overlap, observedPort === undefined ? "acked" : "extended");
        this.#handleAck(time, isHoldAck(outcome));
        return;
      }
      if (stream.status.connected && time - now >= minStableTime) this.#failedAttempts = 0;
      if (mode === "idle") this.#wasIdleClosed = isEarly;
      this.#handleEnd(time, outcome);
    });
    this.#current = stream;
    this.#scheduleDial(deadline - overlap, mode);
  }

  /**
   * Reports a connection that ended with a FIN, as an idle one does when a process dies. A reset can
   * come from a firewall instead.
   */
  #reportClose(now: Instant, outcome: StreamOutcome): void {
    const isFin = outcome.kind === "failure" && outcome.reason === closedByPeerReason;
    const member = this.#getMember();
    if (isFin && member !== undefined) this.#listener.handleClose(now, member);
  }

  /**
   * A proxy opens a connection of its own, so the member sees another source port. NAT normally
   * preserves the port.
   */
  #detectProxy({ status: { localPort } }: HeldStream, observedPort: number | undefined): void {
    const isProxied = observedPort === undefined ? undefined : observedPort !== localPort;
    if (isProxied === true && this.isProxied !== true) {
      const message = "connection to member is proxied; a crash will be detected by timeout";
      this.#ctx.host.log.debug({ member: this.#name }, message);
    }
    this.isProxied = isProxied;
  }

  #handleAck(now: Instant, isHeld: boolean): void {
    this.#wasReachable = true;
    // A running peer that keeps closing idle connections has a shorter timeout, and would log errors
    // for each new idle connection.
    if (this.#wasIdleClosed) this.#idleCloses += 1;
    if (this.#idleCloses >= maxIdleCloses) this.#canIdle = false;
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
    const member = this.#getMember();
    if (this.#wasReachable && member !== undefined) this.#listener.handleRefusal(now, member);
    this.#wasReachable = false;
  }

  /** Returns the member, unless it has departed or moved since the connection was opened. */
  #getMember(): SwimMember | undefined {
    const member = this.#ctx.members.get(this.#name);
    if (member === undefined || isDeadOrLeft(member)) return undefined;
    return isSameAddress(member.address, this.address) ? member : undefined;
  }

  #scheduleDial(when: Instant, mode: HoldMode): void {
    this.#cancelNextDial();
    this.#cancelNextDial = this.#ctx.host.timers.cancellableAt(when, (now) =>
      this.#dial(now, mode),
    );
  }
}
