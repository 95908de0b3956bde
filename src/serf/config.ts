import { defaultResponseSizeLimit } from "../base/cluster/response-size.ts";
import type { MemberRecordTable } from "../base/record-map.ts";
import { hours, type Instant, minutes, seconds } from "../base/units.ts";
import type { SwimConfig } from "../swim/config.ts";
import type { MemberStore } from "../swim/members/member-store.ts";
import type { LamportTime } from "../wire/serf-messages.ts";
import type { EmittedMemberState } from "./events.ts";
import type { MembershipRecord } from "./membership-record.ts";
import type { SnapshotState } from "./snapshot/snapshot.ts";
import type { SerfStateCodec } from "./state-codec.ts";

/** The configuration of a Serf node. {@link serfDefaults} holds the defaults of Serf's agent. */
export interface SerfConfig
  extends Omit<SwimConfig, "store" | "versions">,
    Readonly<typeof tuning> {
  /** The initial tags. {@link Serf.setTags} replaces them. */
  readonly tags: ReadonlyMap<string, string>;
  /**
   * The state recovered from the snapshot file, which is empty for a new file. Its members are
   * rejoined, and events that it has already seen are not delivered again. If undefined,
   * snapshotting is disabled.
   */
  readonly snapshot: SnapshotState | undefined;
  /** When the previous program last wrote to the snapshot file, if that is known. */
  readonly snapshotWrittenAt?: Instant | undefined;
  readonly validateNames: boolean;
  readonly refusals: boolean;
  /** Prepopulated stores. Defaults to empty ones. */
  readonly stores?: SerfStores;
}

/** Backing storage for a node's membership state. See {@link MemberStore}. */
export interface SerfStores {
  readonly swim: MemberStore;
  readonly membership: MemberRecordTable<MembershipRecord>;
  readonly codec: SerfStateCodec;
  /** The last state emitted to event consumers for each member. */
  readonly lastEmitted: MemberRecordTable<EmittedMemberState>;
  /** The Lamport time that the member clock is advanced past at startup. */
  readonly time: LamportTime;
}

/** The keys of the configuration fields that have no default. */
export type RequiredSerfConfigKey =
  "name" | "tags" | "advertise" | "bindPort" | "timing" | "keyring";

/** Serf's tunable settings and their defaults. */
const tuning = {
  /** The Serf protocol version, 2 to 5. Below version 3, only the `role` tag is supported. */
  delegateVersion: 5,
  /** Maximum time that a leave, force-leave or tag update waits for its broadcast to finish. */
  broadcastTimeout: seconds(5),
  /** Time to wait after broadcasting a leave, so that it can reach every member. */
  leavePropagateDelay: seconds(1),
  reapInterval: seconds(15),
  reconnectInterval: seconds(30),
  /** How long a failed member is kept before it is reaped. */
  reconnectTimeout: hours(24),
  /** How long a member that left is kept before it is reaped. */
  tombstoneTimeout: hours(24),
  /** A member that rejoins within this time after failing counts as flapping. */
  flapTimeout: seconds(60),
  /** How long an intent for an unknown member is buffered. */
  recentIntentTimeout: minutes(5),
  queueCheckInterval: seconds(30),
  /** Queue depth at which a warning is logged. */
  queueDepthWarning: 128,
  /** Queue depth above which the most transmitted broadcasts are dropped. */
  maxQueueDepth: 4_096,
  /**
   * Size of the user event buffer, in Lamport times. Buffered events are replayed to joining
   * members.
   */
  eventBuffer: 512,
  /** Size of the buffer that deduplicates queries, in Lamport times. */
  queryBuffer: 512,
  /** Maximum size of a user event in bytes. It cannot exceed 9216. */
  userEventSizeLimit: 512,
  querySizeLimit: 1_024,
  queryResponseSizeLimit: defaultResponseSizeLimit,
  /** Maximum time for which member events are coalesced. 0 disables coalescing. */
  coalescePeriod: seconds(3),
  /** Coalesced member events are flushed after this much time without a further change. */
  quiescentPeriod: seconds(1),
  /** Whether the first member event after a quiescent period is emitted without waiting for another. */
  immediateEvents: true,
  /** Like {@link coalescePeriod}, for user events that allow coalescing. */
  userCoalescePeriod: seconds(3),
  userQuiescentPeriod: seconds(1),
  /** Whether to deliver user events that were sent before this node started. */
  replay: false,
  /** Whether the node is configured with `-join` or `-retry-join`. */
  hasSeeds: false,
  /** Whether the node asks its peers to reconnect to it when it leaves for a restart. */
  requestsReconnect: false,
  /** Whether to send network coordinates in acks and process those of other members. */
  coordinates: true,
  /** Whether to resolve conflicts over the local name by vote. If false, they are only logged. */
  nameResolution: true,
};

/** The defaults of Serf's agent. */
export const serfDefaults: Omit<SerfConfig, RequiredSerfConfigKey> = {
  compression: true,
  ...tuning,
  snapshot: undefined,
  validateNames: false,
  refusals: true,
  watchPings: true,
  watchConnections: true,
  neighbourConnections: true,
};
