import type { Millis } from "../base/units.ts";

/**
 * An event from the local failure detector (see {@link SwimHost.observe}), recorded to help
 * operators diagnose membership changes. Observations are JSON-serializable and never influence the
 * protocol.
 */
export type SwimObservation =
  | ProbeAckedObservation
  | ProbeTimeoutObservation
  | MemberSuspected
  | SuspicionConfirmed
  | SuspicionCleared
  | MemberDepartedObservation
  | MemberAppeared
  | MemberMoved
  | AddressMismatch
  | NameConflictDetected
  | AccusationRefuted
  | HealthChanged;

interface ObservationBase {
  /**
   * Name of the member concerned. Observations about the local node use its own name, so all
   * records can be looked up by name.
   */
  readonly node: string;
}

/** A direct ping to `node` was acked in time. */
export interface ProbeAckedObservation extends ObservationBase {
  readonly kind: "acked";
  readonly rtt: Millis;
}

/**
 * Describes a probe whose direct ping was not acked in time (SWIM section 3.1). The outcomes are:
 *
 * - `late`: the direct ping was acked after the timeout.
 * - `helped`: only an indirect ping was acked.
 * - `tcp`: only the TCP fallback was acked, which suggests that UDP is blocked.
 * - `lost`: nothing was acked, and the member is now suspected or declared dead.
 */
export interface ProbeTimeoutObservation extends ObservationBase {
  readonly kind: "probe";
  readonly outcome: "late" | "helped" | "tcp" | "lost";
  /** Time from the first ping to the outcome. */
  readonly took: Millis;
  /** Names of the relays that were sent a ping-req, at most four. */
  readonly helpers: readonly string[];
  /** Number of relays that replied with a nack. */
  readonly nacks: number;
  /**
   * The result of the TCP fallback ping.
   *
   * - `silent`: connected, but no response arrived, as with a stopped process.
   * - `closed`: connected, but closed without a response, as with an exiting process or another
   *   program on the port.
   * - `refused`: nothing is listening on the port.
   * - `unreachable`: the connection attempt timed out or a router rejected it.
   * - `untried`: it was not attempted, or was still pending when the probe ended.
   */
  readonly tcp: "acked" | "silent" | "closed" | "refused" | "unreachable" | "untried";
  /** Whether the local node received nothing from any member since the ping was sent. */
  readonly unheard: boolean;
  /**
   * Set if other packets arrived from the target during the probe, which suggests that it is alive
   * and only the path towards it is blocked.
   */
  readonly heard?: true | undefined;
  /**
   * How late the local timers fired, if the lag was significant. In that case the ack may have
   * arrived in time but not been processed yet.
   */
  readonly delay?: Millis | undefined;
}

/** The local node started to suspect `node`. */
interface MemberSuspected extends ObservationBase {
  readonly kind: "suspected";
  /** Name of the accuser, which is the local node if its own probe failed. */
  readonly by: string;
  /**
   * Set if the suspicion came from a push/pull, which does not identify the accuser. As in
   * memberlist, `by` is then the local name even though no local probe failed.
   */
  readonly exchanged?: true | undefined;
  readonly incarnation: number;
  /**
   * Whether the suspicion is private because the local node is isolated (see `IsolationTracker`).
   */
  readonly unheard: boolean;
}

/** Another member also suspects `node`. Emitted at most 15 times per suspicion. */
interface SuspicionConfirmed extends ObservationBase {
  readonly kind: "confirmed";
  readonly by: string;
  /** Number of accusers so far, excluding the first. */
  readonly confirmations: number;
}

/**
 * A suspicion ended with the member alive, because it refuted or because the local node is no
 * longer isolated.
 */
interface SuspicionCleared extends ObservationBase {
  readonly kind: "cleared";
  readonly why: "refuted" | "we were cut off";
  readonly incarnation: number;
  /** How long the local node suspected the member. */
  readonly after: Millis;
}

/** `node` was marked as failed or left. */
export interface MemberDepartedObservation extends ObservationBase {
  readonly kind: "gone";
  readonly state: "failed" | "left";
  /**
   * Name of the node that declared the member dead: the local node if it reached the verdict
   * itself, or the member if it left.
   */
  readonly by: string;
  /**
   * The cause. `timeout`: the local suspicion timed out. `closed`: it closed a held connection and
   * then stayed silent. `refused`: like `closed`, and its host refuses connections. `told`: a peer
   * reported it.
   */
  readonly why: "timeout" | "closed" | "refused" | "told";
  readonly incarnation: number;
  /** Number of accusers known to the local node, excluding the first. */
  readonly confirmations: number;
}

/** `node` joined, or rejoined after it had failed or left. */
interface MemberAppeared extends ObservationBase {
  readonly kind: "appeared";
  /** The member's address as `ip:port`. */
  readonly address: string;
  /** The member's previous status, or undefined if it was unknown. */
  readonly before?: "failed" | "left" | undefined;
  /** The member's previous address, if it was different. */
  readonly from?: string | undefined;
  readonly incarnation: number;
}

/**
 * `node` is alive at a new address, because it was replaced before it was declared dead or its host
 * was readdressed.
 */
interface MemberMoved extends ObservationBase {
  readonly kind: "moved";
  readonly from: string;
  readonly to: string;
  readonly incarnation: number;
}

/** `node` is suspect or dead at its advertised address, but it has been seen at a different one. */
interface AddressMismatch extends ObservationBase {
  readonly kind: "strayed";
  /** `held` is the advertised `ip:port`, and `seen` is the observed one. */
  readonly held: string;
  readonly seen: string;
}

/**
 * Two agents use the name `node`, and both responded to a ping for it. Emitted at most once a
 * minute per pair of addresses.
 */
interface NameConflictDetected extends ObservationBase {
  readonly kind: "contested";
  /** `held` is the `ip:port` that stays on record, and `claimed` is that of the other agent. */
  readonly held: string;
  readonly claimed: string;
}

/** The local node refuted a suspect or dead message about itself. */
interface AccusationRefuted extends ObservationBase {
  readonly kind: "accused";
  readonly by: string;
  /** Set if the accusation came from a push/pull. See {@link MemberSuspected}. */
  readonly exchanged?: true | undefined;
  readonly of: "suspect" | "dead";
  readonly incarnation: number;
}

/** The local Lifeguard health score changed. 0 is healthy. */
interface HealthChanged extends ObservationBase {
  readonly kind: "health";
  readonly score: number;
}
