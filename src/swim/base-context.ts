import { type Address, formatAddress } from "../base/cluster/address.ts";
import type { MetricsRecorder } from "../base/metrics-recorder.ts";
import { TokenBucket } from "../base/time/token-bucket.ts";
import { type Instant, minutes } from "../base/units.ts";
import { emptyBytes } from "../wire/bytes.ts";
import { AuthenticationError, DecodeError } from "../wire/errors.ts";
import { maxPushPullMembers } from "../wire/limits.ts";
import { Awareness } from "./awareness.ts";
import { BroadcastQueue } from "./broadcast-queue.ts";
import {
  allGossipExtensions,
  defaultLifeguardOptions,
  type GossipExtensions,
  type LifeguardOptions,
  type SwimConfig,
} from "./config.ts";
import { SwimCounters } from "./counters.ts";
import { IsolationTracker } from "./extensions/isolation.ts";
import { RingNeighbours } from "./extensions/ring-neighbours.ts";
import type { SwimDelegate, SwimHost } from "./host.ts";
import { createMemberRecord, isEstablished, type MemberRecord } from "./members/member.ts";
import { createMemberStore } from "./members/member-store.ts";
import { MemberTable } from "./members/member-table.ts";
import type { PushPullCodec } from "./members/push-pull-codec.ts";
import { PendingAcks } from "./pending-acks.ts";
import { getRetransmitClusterSize } from "./scaling.ts";

/**
 * Capacity of the broadcast queue, which holds at most one update per member plus a refutation. If
 * it overflows, push/pull later delivers the dropped updates.
 */
const maxBroadcasts = 65_536;

/**
 * The configuration, host and tables of one SWIM node.
 *
 * `SwimContext` in context.ts extends it with the shared components. The components themselves
 * depend on this interface instead, which avoids an import cycle with context.ts.
 */
export interface SwimBaseContext {
  readonly config: SwimConfig;
  /** The Lifeguard mechanisms that are enabled, with the default applied. */
  readonly lifeguard: LifeguardOptions;
  /** The gossip extensions that are enabled, with the default applied. */
  readonly gossipExtensions: GossipExtensions;
  /** Timers, randomness, log and output queue, provided by the agent or the simulator. */
  readonly host: SwimHost;
  /** The sink for memberlist's telemetry. */
  readonly meter: MetricsRecorder;
  /** Callbacks into Serf. */
  readonly delegate: SwimDelegate;
  /** This node's own entry in `members`. */
  readonly local: MemberRecord;
  /** The member table, which also determines the probe order. */
  readonly members: MemberTable;
  /** Encodes and decodes `members` for push/pull. */
  readonly pushPullCodec: PushPullCodec;
  readonly neighbours: RingNeighbours;
  /** Membership updates that wait to be gossiped or piggybacked, keyed by member name. */
  readonly queue: BroadcastQueue;
  /** Handlers for outstanding pings, keyed by sequence number. */
  readonly acks: PendingAcks;
  /** Tracks whether this node is isolated, that is, no longer receives packets from any peer. */
  readonly isolation: IsolationTracker;
  /** Lifeguard's local health multiplier. */
  readonly awareness: Awareness;
  readonly counters: SwimCounters;
  /** Limits the warnings about messages that cannot be decrypted to one per minute. */
  readonly keyMismatchWarnings: TokenBucket;
  /** Limits the warnings about former peers that fail the name check to one per minute. */
  readonly rejoinWarnings: TokenBucket;
}

export function createSwimBaseContext(
  config: SwimConfig,
  host: SwimHost,
  delegate: SwimDelegate,
): SwimBaseContext {
  const { advertise: address, name, store = createMemberStore(), versions } = config;
  const { lifeguard = defaultLifeguardOptions, gossipExtensions = allGossipExtensions } = config;
  const { awarenessMaxMultiplier, retransmitMult } = config.timing;
  // The table is limited to what a push/pull can carry.
  const members = new MemberTable(host.random, maxPushPullMembers, store);
  const existing = members.get(name);
  const local = existing
    ? members.getMutable(existing)
    : createMemberRecord(0, { name, address, meta: emptyBytes, versions });
  const clusterSize = (): number => getRetransmitClusterSize(members, config);
  return {
    config,
    lifeguard,
    gossipExtensions,
    host,
    meter: host.meter,
    delegate,
    local,
    members,
    pushPullCodec: store.codec,
    neighbours: new RingNeighbours(members, local),
    queue: new BroadcastQueue({ retransmitMult, clusterSize, capacity: maxBroadcasts }),
    acks: new PendingAcks(),
    isolation: new IsolationTracker(),
    awareness: new Awareness(awarenessMaxMultiplier, (score) =>
      host.observe?.({ kind: "health", node: name, score }),
    ),
    counters: new SwimCounters(),
    keyMismatchWarnings: new TokenBucket(1, minutes(1), 1),
    rejoinWarnings: new TokenBucket(1, minutes(1), 1),
  };
}

/**
 * Returns up to `count` random alive members, excluding the local node and the member named
 * `except`.
 */
export function pickRandomAlivePeers(
  { local, members }: SwimBaseContext,
  count: number,
  except?: string,
) {
  return members.sample(
    count,
    (member) => member.state === "alive" && member !== local && member.name !== except,
  );
}

/** Like {@link pickRandomAlivePeers}, but picks new members only if too few are established. */
export function pickEstablishedPeers(
  { local, members }: SwimBaseContext,
  now: Instant,
  count: number,
  except: string,
) {
  const pick = (wanted: number, established: boolean) =>
    members.sample(wanted, (member) => {
      const isPeer = member.state === "alive" && member !== local && member.name !== except;
      return isPeer && isEstablished(member, now) === established;
    });
  const picked = pick(count, true);
  return [...picked, ...pick(count - picked.length, false)];
}

/** Counts and logs a {@link DecodeError} caused by `peer`. Rethrows any other error. */
export function recordDecodeError(
  { counters, host, keyMismatchWarnings }: SwimBaseContext,
  now: Instant,
  peer: Address,
  error: unknown,
): DecodeError {
  if (!(error instanceof DecodeError)) throw error;
  counters.decodeErrors[error.reason] += 1;
  const fields = { from: formatAddress(peer), reason: error.reason, error: error.message };
  host.log.debug(fields, "failed to decode message");
  if (!(error instanceof AuthenticationError && error.resemblesGossip)) return error;
  counters.recentKeyMismatches.record(now);
  if (keyMismatchWarnings.tryConsume(now, 1)) {
    host.log.warn(
      { from: fields.from, error: fields.error },
      "cannot decrypt a message; check that all members use the same encryption key",
    );
  }
  return error;
}
