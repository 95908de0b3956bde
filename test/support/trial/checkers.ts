import { type Address, isSameAddress } from "../../../src/base/cluster/address.ts";
import type { MemberEventKind } from "../../../src/base/cluster/member.ts";
import type { Bytes, Instant, Millis } from "../../../src/base/units.ts";
import type { SerfEvent } from "../../../src/serf/events.ts";
import type { Serf } from "../../../src/serf/serf.ts";
import type { SnapshotState } from "../../../src/serf/snapshot/snapshot.ts";
import { isDeadOrLeft, type SwimMember } from "../../../src/swim/members/member.ts";
import type { LamportTime } from "../../../src/wire/serf-messages.ts";
import { decodeText } from "../../../src/wire/text.ts";

/** The parts of a process that the invariant checks read. */
export interface CheckedProcess {
  readonly name: string;
  readonly serf: Pick<
    Serf,
    "resourceCounts" | "queuedBroadcasts" | "state" | "stats" | "swimCounters" | "swimMembers"
  >;
}

/** A view's record of one member at the previous check. */
type MemberSnapshot = Pick<SwimMember, "address" | "changedAt" | "incarnation" | "state">;

/**
 * Returns a check that incarnations never decrease in a view. A decrease is allowed for a member
 * that changed its address, or that was dead or left for longer than the gossip-to-the-dead time.
 */
export function incarnationCheck(
  process: CheckedProcess,
  graceTime: Millis,
): (now: Instant) => void {
  const seen = new Map<string, MemberSnapshot>();
  let lastUpdateCount = -1;
  return (now) => {
    const { aliveClaims, deadClaims, refutations, suspectClaims } = process.serf.swimCounters;
    const updateCount = aliveClaims + deadClaims + refutations + suspectClaims;
    if (updateCount === lastUpdateCount) return;
    lastUpdateCount = updateCount;
    for (const { address, changedAt, incarnation, name, state } of process.serf.swimMembers()) {
      const previous = seen.get(name);
      seen.set(name, { address, changedAt, incarnation, state });
      if (
        previous === undefined ||
        incarnation >= previous.incarnation ||
        address !== previous.address
      )
        continue;
      const wasGone = previous.state === "dead" || previous.state === "left";
      if (wasGone && now - previous.changedAt > graceTime) continue;
      throw new Violation(
        "incarnations never fall",
        `${process.name} held ${name} ${previous.state} at ${previous.incarnation}, now ${state} at ${incarnation}`,
      );
    }
  };
}

/** Returns a check that Lamport clocks never decrease, even across a restart with a snapshot. */
export function clockCheck(process: CheckedProcess, recovered?: SnapshotState): () => void {
  let { clock = 0, eventClock = 0, queryClock = 0 } = recovered ?? {};
  return () => {
    const { eventTime, memberTime, queryTime } = process.serf.stats();
    if (memberTime < clock || eventTime < eventClock || queryTime < queryClock) {
      throw new Violation(
        "Lamport clocks only grow",
        `${process.name}: ${clock}, ${eventClock}, ${queryClock} became ${memberTime}, ${eventTime}, ${queryTime}`,
      );
    }
    clock = memberTime;
    eventClock = eventTime;
    queryClock = queryTime;
  };
}

/** The cluster totals from which each process's resource limits are derived. */
export interface ClusterTotals {
  /** Number of distinct member names that have ever existed. */
  readonly names: number;
  /** Number of user events and queries ever sent, including Serf's internal ones. */
  readonly messages: number;
  /** Number of members that a load balancer watches, if the cluster has one. */
  readonly watched?: number;
}

/** Checks that tables and queues stay proportional to the number of names and messages. */
export function checkBounds(
  { name, serf }: CheckedProcess,
  { messages, names, watched = 0 }: ClusterTotals,
): void {
  const { eventQueue, members, queryQueue } = serf.stats();
  const check = (label: string, count: number, limit: number): void => {
    if (count > limit) {
      throw new Violation("bounds hold", `${name} has ${count} of at most ${limit} ${label}`);
    }
  };
  check("members", members, names);
  // One update per name, plus one refutation per member keyed by its address.
  check("queued claims", serf.queuedBroadcasts, 2 * names);
  check("queued events", eventQueue, messages);
  check("queued queries", queryQueue, messages + names);
  const counts = serf.resourceCounts();
  // Acks awaited for the probe, for relayed pings, for name probes and from watched members.
  check("pendingAcks", counts.pendingAcks, 44 + 4 * names + 12 * watched);
  // Two per address change verification, two for each of 16 name conflict checks, and a few for the
  // local name.
  check("questions", counts.questions, 36 + 2 * names);
  check("inquiries", counts.inquiries, names);
  // A probe, a push/pull, joins and two name probes, plus the same from every peer.
  check("openStreams", counts.openStreams, 44 + 4 * names);
  // One timeout per stream, three timers per suspicion and one per query.
  check("timers", counts.timers, 100 + 12 * names);
  check("coordinates", counts.coordinates, names);
  check("intents", counts.intents, names);
  check("eventBytes", counts.eventBytes, Math.min(8 * 1_048_576, 640 * messages));
  check("queriesRemembered", counts.queriesRemembered, messages + names);
  check("queriesRunning", counts.queriesRunning, messages + names);
  check("queriesOpen", counts.queriesOpen, messages + names);
  // The last emitted event and the pending one for each name.
  check("namesTold", counts.namesTold, 2 * names);
}

/** Checks that a node never marks itself dead or left unless it is leaving. */
export function checkSelf({ name, serf }: CheckedProcess): void {
  if (serf.state !== "alive") return;
  for (const member of serf.swimMembers()) {
    if (member.name === name && isDeadOrLeft(member)) {
      throw new Violation("nobody gives itself up", `${name} holds itself for ${member.state}`);
    }
  }
}

/** memberlist's maximum datagram size plus the checksum header. */
const packetBudget = 1_400 + 5;

export function checkPacket(name: string, payload: Bytes): void {
  if (payload.length === 0 || payload.length > packetBudget) {
    throw new Violation("packets keep their budget", `${name} sent ${payload.length} bytes`);
  }
}

/** Returns a key that uniquely identifies a user event within a simulation. */
export function getEventKey(name: string, text: string): string {
  return `${name} ${text}`;
}

/** Checks that a process delivers each user event at most once, even across a restart. */
export class DeliveryCheck {
  readonly name: string;
  /** Keys of the delivered events. Bounded by the plan. */
  readonly #delivered = new Set<string>();
  /** The highest delivered Lamport time for each event name. */
  readonly #latest = new Map<string, LamportTime>();
  /** The snapshot records events up to this Lamport time as already delivered. */
  readonly #recordedUntil: number;

  constructor(name: string, recovered: SnapshotState | undefined) {
    this.name = name;
    this.#recordedUntil = recovered?.eventClock ?? 0;
  }

  record(event: SerfEvent): void {
    if (event.kind !== "user") return;
    const { ltime, name, payload } = event;
    const identity = getEventKey(name, decodeText(payload));
    if (this.#delivered.has(identity)) {
      throw new Violation("events come at most once", `${this.name} was told ${name} twice`);
    }
    if (ltime <= this.#recordedUntil) {
      throw new Violation(
        "events come at most once",
        `${this.name} was told ${name} at ${ltime}, recorded were ${this.#recordedUntil}`,
      );
    }
    this.#delivered.add(identity);
    this.#latest.set(name, Math.max(ltime, this.#latest.get(name) ?? 0));
  }

  wasDelivered(identity: string): boolean {
    return this.#delivered.has(identity);
  }

  /**
   * Returns true if an event with this name and a Lamport time of at least `ltime` was delivered.
   */
  wasDeliveredSince(name: string, ltime: LamportTime): boolean {
    return (this.#latest.get(name) ?? -1) >= ltime;
  }
}

type Presence = "unknown" | "here" | "left" | "failed";

/** The states from which each member event is valid, and the resulting state. */
const transitions: Readonly<Record<MemberEventKind, { from: Presence[]; to: Presence }>> = {
  "member-join": { from: ["unknown", "left", "failed"], to: "here" },
  "member-update": { from: ["here"], to: "here" },
  "member-failed": { from: ["here"], to: "failed" },
  // A force-leave turns a failed member into a left one.
  "member-leave": { from: ["here", "failed"], to: "left" },
  "member-reap": { from: ["left", "failed"], to: "unknown" },
};

/**
 * Returns a check that a process's member events follow {@link transitions} and that only a join
 * changes an address.
 */
export function sequenceCheck(viewer: string): (event: SerfEvent) => void {
  /** One entry per member name. */
  const known = new Map<string, { presence: Presence; address: Address }>();
  return (event) => {
    if (!("members" in event)) return;
    const { from, to } = transitions[event.kind];
    for (const { address, name } of event.members) {
      const previous = known.get(name) ?? { presence: "unknown", address };
      known.set(name, { presence: to, address });
      const isAddressValid =
        event.kind === "member-join" || isSameAddress(previous.address, address);
      if (isAddressValid && from.includes(previous.presence)) continue;
      throw new Violation(
        "what is told of members makes sense",
        `${viewer} was told ${event.kind} of ${name}, which was ${previous.presence}`,
      );
    }
  };
}

/** Thrown when the cluster violates a safety or liveness invariant. It ends the simulation. */
export class Violation extends Error {
  override readonly name = "Violation";
  /** Name of the violated invariant, independent of the details in the message. */
  readonly rule: string;

  constructor(rule: string, message: string) {
    super(message);
    this.rule = rule;
  }
}
