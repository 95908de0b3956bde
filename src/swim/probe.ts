import type { Instant, Millis } from "../base/units.js";
import type { ReadonlyMemberRecord } from "./member.js";
import type { OutboundStreamStatus } from "./stream-manager.js";

/** The state of one probe in flight: direct ping, indirect pings and TCP fallback (SWIM section 3.1). */
export class Probe {
  readonly seq: number;
  readonly target: ReadonlyMemberRecord;
  /**
   * The target's incarnation when the probe started. A refutation that arrives during the probe
   * takes precedence over our suspicion.
   */
  readonly incarnation: number;
  readonly sentAt: Instant;
  readonly deadline: Instant;
  isFinished = false;
  /**
   * Whether an ack may now come from a relay or belong to a repeated ping, which makes it unusable
   * as an RTT sample.
   */
  indirect = false;
  /** The members that were sent a ping-req. */
  relays: readonly ReadonlyMemberRecord[] = [];
  expectedNacks = 0;
  nacks = 0;
  /** Whether the target acked the TCP ping. */
  tcpAcked = false;
  /** The most recent TCP connection to the target. */
  tcpStream: OutboundStreamStatus | undefined;
  /** Deadline of the retry, if the probe was retried (see {@link Prober.handleContact}). */
  retryDeadline: Instant | undefined;
  readonly refusalState = new ProbeRefusalState();
  readonly diagnostics = new ProbeDiagnostics();

  constructor(now: Instant, seq: number, target: ReadonlyMemberRecord, interval: Millis) {
    this.seq = seq;
    this.target = target;
    this.incarnation = target.incarnation;
    this.sentAt = now;
    this.deadline = now + interval;
  }
}

/** The evidence that a probe has gathered for refusal detection (see refusal-detector.ts). */
class ProbeRefusalState {
  /** Number of connections that the target's host refused, at most two. */
  refusals = 0;
  /**
   * Whether the target was suspected before the probe ended, because its host refused connections.
   */
  accused = false;
}

/** Details that are recorded only for the probe's report. They never affect the protocol. */
class ProbeDiagnostics {
  /** True if the most recent TCP fallback ping ended without a response. */
  dialFailed = false;
  /** Whether a report for this probe has been sent to the observer. */
  isReported = false;
  /** Whether an unrelated packet from the target arrived during the probe. */
  receivedPacket = false;
  /** The largest lag of any of this probe's timers. */
  maxTimerLag: Millis = 0;
}
