import type { Address } from "../base/address.js";
import type { Log } from "../base/log.js";
import type { Meter } from "../base/meter.js";
import type { Random } from "../base/random.js";
import type { Timers } from "../base/timers.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import type { SwimMember } from "./member.js";
import type { Observation } from "./observation.js";

/** Names one TCP connection between the core and its driver; given by the core, never used twice. */
export type StreamId = number;

/** What the core wants done. A driver carries the outputs out in order. */
export type SwimOutput =
  /** Send one datagram from the gossip socket. */
  | { readonly kind: "packet"; readonly to: Address; readonly payload: Bytes }
  /** Connect; what is written before the connection stands waits for it. */
  | { readonly kind: "dial"; readonly stream: StreamId; readonly to: Address }
  | { readonly kind: "write"; readonly stream: StreamId; readonly bytes: Bytes }
  /** Send what was written, then close. The driver says nothing more of this stream. */
  | { readonly kind: "close"; readonly stream: StreamId };

/** All that the SWIM core can reach. */
export interface Host {
  readonly timers: Timers;
  /**
   * For what sends when its time comes. The same as {@link timers}, but for a simulation that holds back
   * a member that is about to send, as memberlist's threads are when the system takes no more.
   */
  readonly sendTimers: Timers;
  readonly random: Random;
  readonly log: Log;
  emit(output: SwimOutput): void;
  /** 12 bytes that are never used twice with one key; unpredictable in an agent, seeded in a simulation. */
  nonce(): Bytes;
  /**
   * A suspicion has begun or was refuted. Called in the middle of handling an input: a driver that wants to
   * know more asks later.
   */
  readonly noteSuspicion?: () => void;
  readonly meter: Meter;
  /** Hears what the failure detector finds out; called in the middle of handling an input. */
  readonly observe?: ((observation: Observation) => void) | undefined;
}

export type ClaimSource = "gossip" | "exchange" | "join";

/** A member says, or holds from before, that our name belongs to another address. */
export interface Rival extends Omit<SwimMember, "changedAt" | "name"> {
  /** How we heard of it: in gossip, in a push/pull, or in one that we joined a group with. */
  readonly source: ClaimSource;
}

/** Hears which members come, go and change. */
interface MemberListener {
  /** A new member, or one that had been dead or left. Also called for the local member at start. */
  handleJoin(now: Instant, member: SwimMember): void;
  /** Dead or left, see {@link SwimMember.state}. */
  handleLeave(now: Instant, member: SwimMember): void;
  /** Same member, other meta or, if it came back before it was missed, other address. */
  handleUpdate(now: Instant, member: SwimMember): void;
}

/** What the layer above wants gossiped; it calls {@link Swim.noteBroadcast} when there is more. */
interface UserBroadcasts {
  /** False if {@link take} has nothing to give. */
  readonly waiting: boolean;
  /** What all waiting messages take in packets, once each. */
  readonly waitingBytes: number;
  /** Messages for a packet with `budget` bytes left, `overhead` counted for each. */
  take(overhead: number, budget: number): readonly Bytes[];
}

/** What SWIM asks and tells the layer above. Called in the middle of handling an input. */
export interface Delegate {
  readonly membership: MemberListener;
  readonly broadcasts: UserBroadcasts;
  /** The encoded tags to announce; read at start and by {@link Swim.updateMeta}. */
  meta(): Bytes;
  /** The payload of an ack to a UDP ping. */
  ackPayload(): Bytes | undefined;
  /** A direct ping of `member` was acked in time. */
  handleRoundTrip(member: SwimMember, rtt: Millis, payload: Bytes | undefined): void;
  /** `payload` is never empty. It is a view: copy it to keep it. */
  handleUserMessage(now: Instant, payload: Bytes): void;
  /** What a push/pull carries for the layer above. */
  localState(): Bytes;
  /** `ours` is true if this exchange is one that {@link Swim.join} began. */
  mergeRemoteState(now: Instant, state: Bytes, join: boolean, ours: boolean): void;
  /**
   * An alive claim puts a name that `existing` holds at `claimed`, and both answer by it; the claim was
   * not believed. Called once a minute for as long as the claims come.
   */
  handleConflict(existing: SwimMember, claimed: Address): void;
  /**
   * Our own name is held or claimed elsewhere; we have not asked there yet. Called for each such claim,
   * in a push/pull before all members of it are known.
   */
  handleRival(now: Instant, rival: Rival): void;
}
