import type { Bytes, Instant } from "../base/units.js";
import { isGone } from "../swim/member.js";
import { decodeSerfMessage, encodeSerfMessage } from "../wire/serf-codec.js";
import type {
  LamportTime,
  SentSerfPushPull,
  SerfMessage,
  SerfPushPull,
} from "../wire/serf-messages.js";
import type { Announcements } from "./announcements.js";
import { successor } from "./lamport.js";
import type { SerfParts } from "./parts.js";
import type { UserEvents } from "./user-events.js";

type Needs = SerfParts & { readonly announcements: Announcements; readonly userEvents: UserEvents };

/** Serf's part of a push/pull: clocks, statuses and recent user events. */
export class UserState {
  readonly #parts: Needs;

  constructor(parts: Needs) {
    this.#parts = parts;
  }

  encode(): Bytes {
    const { clocks, membership, userEvents } = this.#parts;
    return encodeSerfMessage({
      kind: "push-pull",
      ltime: clocks.member.time,
      eventLtime: clocks.event.time,
      queryLtime: clocks.query.time,
      statusLtimes: this.#statusLtimes(),
      leftMembers: [...membership.left.keys()],
      events: userEvents.slots(),
    });
  }

  #statusLtimes(): SentSerfPushPull["statusLtimes"] {
    const { membership } = this.#parts;
    const { ltimes } = membership;
    if (ltimes !== undefined) return { members: membership.size, pieces: ltimes.encoded() };
    const times = new Map<string, LamportTime>();
    for (const { member, statusLtime } of membership.records()) times.set(member.name, statusLtime);
    return times;
  }

  /** Throws {@link DecodeError}. Lamport times that we hold already are left out. */
  decode(bytes: Bytes): SerfMessage {
    return decodeSerfMessage(bytes, this.#parts.membership.ltimes?.known());
  }

  /**
   * Takes in what another member knows; nothing of it is gossiped. With `ignoreOld`, user events from
   * before now are not delivered.
   */
  merge(now: Instant, remote: SerfPushPull, ignoreOld: boolean): void {
    this.#witness(remote);
    this.#applyIntents(now, remote);
    const { userEvents } = this.#parts;
    if (ignoreOld) userEvents.ignoreBefore(remote.eventLtime);
    for (const slot of remote.events) {
      if (slot === undefined) continue;
      for (const { name, payload } of slot.events) {
        const { ltime } = slot;
        userEvents.handle(now, { kind: "user-event", ltime, name, payload, coalesce: false });
      }
    }
  }

  /** Nothing has been said at the remote times yet, only before. */
  #witness(remote: SerfPushPull): void {
    const { clocks } = this.#parts;
    if (remote.ltime > 0) clocks.member.witness(remote.ltime - 1);
    if (remote.eventLtime > 0) clocks.event.witness(remote.eventLtime - 1);
    if (remote.queryLtime > 0) clocks.query.witness(remote.queryLtime - 1);
  }

  /**
   * Who left did so with the intent that the other side knows of last. Serf assumes one time later, which
   * only helps where we know of something else that was said at the same time.
   *
   * A member that we have not met may have come back when we meet it, and others who
   * have met it since still tell that time. So for us it left one time before: whatever else was said
   * by then is older, and nobody who is here is treated as leaving because of it, as in Serf.
   *
   * Others who are alive, also to SWIM now that it has heard the other side, came back and the other
   * side has missed it. Serf takes them for leaving from then on, which nobody contradicts, since they
   * are not told. If SWIM suspects them it will find out ({@link Membership.noteLeave}).
   */
  #applyIntents(now: Instant, remote: SerfPushPull): void {
    const { announcements, config, membership, swim } = this.#parts;
    const self = config.name;
    const left = new Set(remote.leftMembers.filter((node) => !this.#cameBack(node)));
    for (const node of left) {
      const known = membership.statusLtime(node);
      const unsaid = membership.ltimes === undefined ? 0 : (known ?? 0);
      const ltime = leaveTime(remote.statusLtimes.get(node) ?? unsaid, known);
      const peer = node === self ? undefined : swim.member(node);
      if (peer?.state === "suspect" && membership.get(node)?.status === "alive") {
        membership.noteLeave(node, { ltime, incarnation: peer.incarnation });
      } else announcements.handleLeave(now, { kind: "leave", ltime, node, prune: false });
    }
    for (const [node, ltime] of remote.statusLtimes) {
      if (left.has(node)) continue;
      if (node === self) announcements.handleOwnStatus(now, ltime);
      else this.#meetAgain(now, node);
      membership.handleJoinIntent(now, { kind: "join", ltime, node });
    }
  }

  /** A member that was pruned and turns out to be here, to SWIM and to others, is unknown no longer. */
  #meetAgain(now: Instant, node: string): void {
    const { membership, swim } = this.#parts;
    if (membership.get(node) !== undefined) return;
    const peer = swim.member(node);
    if (peer !== undefined && !isGone(peer)) membership.handleJoin(now, peer);
  }

  #cameBack(node: string): boolean {
    const { config, membership, swim } = this.#parts;
    if (node === config.name || membership.get(node)?.status !== "alive") return false;
    return swim.member(node)?.state === "alive";
  }
}

/** When a member left of which `said` is known over there and `known`, if anything, here. */
function leaveTime(said: LamportTime, known: LamportTime | undefined): LamportTime {
  if (known === undefined) return Math.max(0, said - 1);
  return said === known ? successor(said) : said;
}
