import type { Instant, Millis } from "../base/units.ts";
import type { ReadonlyMemberRecord } from "./members/member.ts";
import type { OutboundStreamStatus } from "./transport/stream-manager.ts";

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
   * Whether an ack may now come from a relay or belong to a retried ping, which makes it unusable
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
  readonly diagnostics = new ProbeDiagnostics();

  constructor(now: Instant, seq: number, target: ReadonlyMemberRecord, interval: Millis) {
    this.seq = seq;
    this.target = target;
    this.incarnation = target.incarnation;
    this.sentAt = now;
    this.deadline = now + interval;
  }
}

/** Details that are recorded only for the probe's report. They never affect the protocol. */
class ProbeDiagnostics {
  /** True if the most recent TCP fallback ping ended without a response. */
  dialFailed = false;
  /** Whether the target's host refused a connection. */
  wasRefused = false;
  /** Whether an unrelated packet from the target arrived during the probe. */
  receivedPacket = false;
  /** The largest lag of any of this probe's timers. */
  maxTimerLag: Millis = 0;
}
