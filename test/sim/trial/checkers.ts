import { type Address, sameAddress } from "#base/address.js";
import type { Bytes, Instant, Millis } from "#base/units.js";
import type { SerfEvent } from "#serf/events.js";
import type { Serf } from "#serf/serf.js";
import type { SnapshotState } from "#serf/snapshot.js";
import { isGone, type SwimMember } from "#swim/member.js";
import type { LamportTime } from "#wire/serf-messages.js";
import { decodeText } from "#wire/text.js";
import type { MemberEventKind } from "../../../src/base/member.js";

/** What the checks read of a process. */
export interface Watched {
  readonly name: string;
  readonly serf: Pick<
    Serf,
    "holdings" | "queuedClaims" | "state" | "stats" | "swimCounters" | "swimMembers"
  >;
}

/** What a view held of one member when it was looked at last. */
type Seen = Pick<SwimMember, "address" | "changedAt" | "incarnation" | "state">;

/**
 * Incarnations never fall in a view. They may where the rules say that an old claim counts again: of a
 * member that moved, and of one that was gone for longer than members gossip to the dead.
 */
export function incarnationCheck(process: Watched, graceTime: Millis): (now: Instant) => void {
  const seen = new Map<string, Seen>();
  let claimsSeen = -1;
  return (now) => {
    const { aliveClaims, deadClaims, refutations, suspectClaims } = process.serf.swimCounters;
    const claims = aliveClaims + deadClaims + refutations + suspectClaims;
    if (claims === claimsSeen) return;
    claimsSeen = claims;
    for (const { address, changedAt, incarnation, name, state } of process.serf.swimMembers()) {
      const was = seen.get(name);
      seen.set(name, { address, changedAt, incarnation, state });
      if (was === undefined || incarnation >= was.incarnation || address !== was.address) continue;
      const wasGone = was.state === "dead" || was.state === "left";
      if (wasGone && now - was.changedAt > graceTime) continue;
      throw new Violation(
        "incarnations never fall",
        `${process.name} held ${name} ${was.state} at ${was.incarnation}, now ${state} at ${incarnation}`,
      );
    }
  };
}

/** Lamport clocks only grow, also over the end of a process whose disk remembers them. */
export function clockCheck(process: Watched, recovered?: SnapshotState): () => void {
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

/** What a process may hold at most, in a group whose names and messages are counted. */
export interface Bounds {
  /** Names that there ever were. */
  readonly names: number;
  /** User events and queries that were ever sent, those of Serf's own included. */
  readonly messages: number;
}

/** Tables hold no names that no member bears, and queues no more than was said. */
export function checkBounds({ name, serf }: Watched, { messages, names }: Bounds): void {
  const { eventQueue, members, queryQueue } = serf.stats();
  const check = (what: string, count: number, most: number): void => {
    if (count > most) {
      throw new Violation("bounds hold", `${name} has ${count} of at most ${most} ${what}`);
    }
  };
  check("members", members, names);
  // One under each name, and one refutation of each under its address.
  check("queued claims", serf.queuedClaims, 2 * names);
  check("queued events", eventQueue, messages);
  check("queued queries", queryQueue, messages + names);
  const holdings = serf.holdings();
  // Those of a probe, of pings for others, and of questions.
  check("pendingAcks", holdings.pendingAcks, 44 + 4 * names);
  // Two of an inquiry, and of each of 16 looks at who claims a name; a few about our own.
  check("questions", holdings.questions, 36 + 2 * names);
  check("inquiries", holdings.inquiries, names);
  // A probe, a push/pull, joins, two to find out about a name; and the same of all others.
  check("openStreams", holdings.openStreams, 44 + 4 * names);
  // One of each stream until its time is over, three of a suspicion, one of a query.
  check("timers", holdings.timers, 100 + 12 * names);
  check("coordinates", holdings.coordinates, names);
  check("intents", holdings.intents, names);
  check("eventBytes", holdings.eventBytes, Math.min(8 * 1_048_576, 640 * messages));
  check("queriesRemembered", holdings.queriesRemembered, messages + names);
  check("queriesRunning", holdings.queriesRunning, messages + names);
  check("queriesOpen", holdings.queriesOpen, messages + names);
  // What was told last, and what is to be told.
  check("namesTold", holdings.namesTold, 2 * names);
}

/** A member sees itself as alive until it leaves. */
export function checkSelf({ name, serf }: Watched): void {
  if (serf.state !== "alive") return;
  for (const member of serf.swimMembers()) {
    if (member.name === name && isGone(member)) {
      throw new Violation("nobody gives itself up", `${name} holds itself for ${member.state}`);
    }
  }
}

/** What memberlist puts into one datagram, and its checksum. */
const packetBudget = 1_400 + 5;

export function checkPacket(name: string, payload: Bytes): void {
  if (payload.length === 0 || payload.length > packetBudget) {
    throw new Violation("packets keep their budget", `${name} sent ${payload.length} bytes`);
  }
}

/** What tells one user event of a simulation from all others. */
export function identityOf(name: string, text: string): string {
  return `${name} ${text}`;
}

/** What is told to users of one process: each user event at most once, also after a restart. */
export class DeliveryCheck {
  readonly name: string;
  /** As many as the plan has. */
  readonly #told = new Set<string>();
  /** By name: when, in Lamport time, the latest was said of those that were told. */
  readonly #latest = new Map<string, LamportTime>();
  /** Times up to this were recorded as delivered before the process began. */
  readonly #recordedUntil: number;

  constructor(name: string, recovered: SnapshotState | undefined) {
    this.name = name;
    this.#recordedUntil = recovered?.eventClock ?? 0;
  }

  told(event: SerfEvent): void {
    if (event.kind !== "user") return;
    const { ltime, name, payload } = event;
    const identity = identityOf(name, decodeText(payload));
    if (this.#told.has(identity)) {
      throw new Violation("events come at most once", `${this.name} was told ${name} twice`);
    }
    if (ltime <= this.#recordedUntil) {
      throw new Violation(
        "events come at most once",
        `${this.name} was told ${name} at ${ltime}, recorded were ${this.#recordedUntil}`,
      );
    }
    this.#told.add(identity);
    this.#latest.set(name, Math.max(ltime, this.#latest.get(name) ?? 0));
  }

  wasTold(identity: string): boolean {
    return this.#told.has(identity);
  }

  /** True if one of this name was told that was said at `ltime` or later. */
  wasToldSince(name: string, ltime: LamportTime): boolean {
    return (this.#latest.get(name) ?? -1) >= ltime;
  }
}

type Presence = "unknown" | "here" | "left" | "failed";

/** What a member must have been for each event to make sense, and what it is afterwards. */
const transitions: Readonly<Record<MemberEventKind, { from: Presence[]; to: Presence }>> = {
  "member-join": { from: ["unknown", "left", "failed"], to: "here" },
  "member-update": { from: ["here"], to: "here" },
  "member-failed": { from: ["here"], to: "failed" },
  // An operator may say so of a member that failed.
  "member-leave": { from: ["here", "failed"], to: "left" },
  "member-reap": { from: ["left", "failed"], to: "unknown" },
};

/** The member events of one process follow {@link transitions}, and only a join changes an address. */
export function sequenceCheck(viewer: string): (event: SerfEvent) => void {
  /** As many as there are names. */
  const known = new Map<string, { presence: Presence; address: Address }>();
  return (event) => {
    if (!("members" in event)) return;
    const { from, to } = transitions[event.kind];
    for (const { address, name } of event.members) {
      const was = known.get(name) ?? { presence: "unknown", address };
      known.set(name, { presence: to, address });
      const isInPlace = event.kind === "member-join" || sameAddress(was.address, address);
      if (isInPlace && from.includes(was.presence)) continue;
      throw new Violation(
        "what is told of members makes sense",
        `${viewer} was told ${event.kind} of ${name}, which was ${was.presence}`,
      );
    }
  };
}

/** The group did what it must never do, or did not do what it must. The simulation ends with it. */
export class Violation extends Error {
  override readonly name = "Violation";
  /** Which rule was broken; the same for all ways to break it. */
  readonly rule: string;

  constructor(rule: string, message: string) {
    super(message);
    this.rule = rule;
  }
}
