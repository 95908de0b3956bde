import type { RecordMap } from "../base/record-map.js";
import { hours, minutes, seconds } from "../base/units.js";
import type { SwimConfig } from "../swim/config.js";
import type { MemberStore } from "../swim/member-store.js";
import type { LamportTime } from "../wire/serf-messages.js";
import type { LastTold } from "./events.js";
import type { MembershipRecord } from "./membership-record.js";
import type { SnapshotState } from "./snapshot.js";
import type { SerfStateCodec } from "./state-codec.js";

/** What a member is and how it behaves; {@link serfDefaults} has what Serf's agent uses. */
export interface SerfConfig
  extends Omit<SwimConfig, "store" | "versions">,
    Readonly<typeof tuning> {
  /** The tags at start; {@link Serf.setTags} replaces them. */
  readonly tags: ReadonlyMap<string, string>;
  /**
   * What was recovered from the snapshot, empty if that is new: its members are looked for, and what it
   * has heard is not told again. Undefined: no snapshot is kept, and nothing is recorded.
   */
  readonly snapshot: SnapshotState | undefined;
  readonly validateNames: boolean;
  readonly refusals: boolean;
  /** Empty ones unless set. */
  readonly stores?: SerfStores;
}

/** Where a member keeps what it knows of the others, see {@link MemberStore}. */
export interface SerfStores {
  readonly swim: MemberStore;
  readonly membership: RecordMap<MembershipRecord>;
  readonly codec: SerfStateCodec;
  /** What users were told of each member. */
  readonly told: RecordMap<LastTold>;
  /** What our clock shows at least. */
  readonly time: LamportTime;
}

/** What identifies a member and where it is: no default fits. */
export type SerfIdentity = "name" | "tags" | "advertise" | "bindPort" | "timing" | "keyring";

/** Serf's own settings with their defaults. */
const tuning = {
  /** Serf's own protocol version, 2 to 5; below 3 there is only the tag `role`. */
  delegateVersion: 5,
  /** How long a leave, a force-leave or a change of tags waits until it was sent often enough. */
  broadcastTimeout: seconds(5),
  /** How long a leave is given to reach every member after it was sent. */
  leavePropagateDelay: seconds(1),
  reapInterval: seconds(15),
  reconnectInterval: seconds(30),
  /** How long a failed member is remembered. */
  reconnectTimeout: hours(24),
  /** How long a member that left is remembered. */
  tombstoneTimeout: hours(24),
  /** A member that comes back sooner than this after it failed is flapping. */
  flapTimeout: seconds(60),
  /** How long an intent of an unknown member is kept. */
  recentIntentTimeout: minutes(5),
  queueCheckInterval: seconds(30),
  /** From so many waiting broadcasts on, the check warns. */
  queueDepthWarning: 128,
  /** Of more waiting broadcasts than this, the check drops those that were sent most often. */
  maxQueueDepth: 4_096,
  /** Lamport times whose user events are remembered, and shown to members that join. */
  eventBuffer: 512,
  /** Lamport times whose queries are remembered. */
  queryBuffer: 512,
  /** In bytes, at most 9216. */
  userEventSizeLimit: 512,
  querySizeLimit: 1_024,
  queryResponseSizeLimit: 1_024,
  /** How long changes of members are collected at most; 0 tells each at once. */
  coalescePeriod: seconds(3),
  /** After so long without another change what was collected is told. */
  quiescentPeriod: seconds(1),
  /** As {@link coalescePeriod}, for user events that may be merged. */
  userCoalescePeriod: seconds(3),
  userQuiescentPeriod: seconds(1),
  /** False: acks of ours carry no coordinate, and those of others are not looked at. */
  coordinates: true,
  /** False: that another member uses our name is reported, and not voted on. */
  nameResolution: true,
};

/** The defaults of Serf's agent. */
export const serfDefaults: Omit<SerfConfig, SerfIdentity> = {
  compression: true,
  label: "",
  ...tuning,
  snapshot: undefined,
  validateNames: false,
  refusals: true,
};
