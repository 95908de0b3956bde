import type { Instant, Millis } from "../base/units.js";
import type { KnownMember } from "./member.js";
import type { Dialled } from "./streams.js";

/** The state of one probe in flight: direct ping, indirect pings and TCP fallback (SWIM section 3.1). */
export class Probe {
  readonly seq: number;
  readonly target: KnownMember;
  /** When we last knew better: a claim that comes meanwhile is not overridden by our verdict. */
  readonly incarnation: number;
  readonly sentAt: Instant;
  readonly deadline: Instant;
  /** True once the ack may come from a helper, or be that of a later ping. */
  indirect = false;
  /** The members that were asked to ping it for us. */
  helpers: readonly KnownMember[] = [];
  expectedNacks = 0;
  nacks = 0;
  /** True if the target answered over TCP. */
  contacted = false;
  /** The last connection to it. */
  dialled: Dialled | undefined;
  /** When the retry ends, if the probe was retried (see {@link Prober.handleContact}). */
  retryDeadline: Instant | undefined;
  readonly refusalState = new ProbeRefusalState();
  readonly diagnostics = new ProbeDiagnostics();

  constructor(now: Instant, seq: number, target: KnownMember, interval: Millis) {
    this.seq = seq;
    this.target = target;
    this.incarnation = target.incarnation;
    this.sentAt = now;
    this.deadline = now + interval;
  }
}

/** The evidence that a probe has gathered for refusal detection (see refusals.ts). */
class ProbeRefusalState {
  /** Connections that its host refused; at most two. */
  refusals = 0;
  /** True once it is accused for these, before the probe is over. */
  accused = false;
}

/** Details that are recorded only for the probe's report. They never affect the protocol. */
class ProbeDiagnostics {
  /** True if the most recent TCP fallback ping ended without a response. */
  dialFailed = false;
  /** True once the host heard that it failed. */
  observed = false;
  /** True once a packet of the target came that does not answer this probe. */
  heard = false;
  /** The most that a timer of it came late. */
  delay: Millis = 0;
}
