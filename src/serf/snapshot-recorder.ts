import type { Instant, Millis } from "../base/units.js";
import type { LamportTime } from "../wire/serf-messages.js";
import type { Member, MemberEventKind } from "./events.js";
import type { SnapshotRecord, SnapshotState } from "./snapshot.js";
import type { Ground } from "./surroundings.js";

/** How often the clock of the members is looked at. */
const clockInterval: Millis = 500;

/**
 * Tells the snapshot file all that it needs for the next start, as it happens and before anything is
 * coalesced.
 */
export class SnapshotRecorder {
  readonly #parts: Ground;
  #clock: LamportTime;
  #eventClock: LamportTime;
  #queryClock: LamportTime;
  #leaving = false;

  /** `recovered` is what the file says already. */
  constructor(recovered: SnapshotState, parts: Ground) {
    this.#parts = parts;
    this.#clock = recovered.clock;
    this.#eventClock = recovered.eventClock;
    this.#queryClock = recovered.queryClock;
  }

  start(now: Instant): void {
    this.#parts.timers.at(now + clockInterval, (then) => {
      this.#recordClock();
      this.start(then);
    });
  }

  member(kind: MemberEventKind, member: Member): void {
    if (this.#leaving) return;
    const record = recordOf(kind, member);
    if (record !== undefined) this.#parts.record(record);
    this.#recordClock();
  }

  /** A user event of this time was delivered. */
  userEvent(ltime: LamportTime): void {
    if (this.#leaving || ltime <= this.#eventClock) return;
    this.#eventClock = ltime;
    this.#parts.record({ kind: "event-clock", ltime });
  }

  /** A query of this time was taken in, and be it one of Serf's own. */
  query(ltime: LamportTime): void {
    if (this.#leaving || ltime <= this.#queryClock) return;
    this.#queryClock = ltime;
    this.#parts.record({ kind: "query-clock", ltime });
  }

  /** We leave on purpose: what happens from now on is no matter of the next start. */
  leave(): void {
    if (this.#leaving) return;
    this.#leaving = true;
    this.#parts.record({ kind: "leave" });
  }

  /** The last time that was seen, which is one before the next to be given. */
  #recordClock(): void {
    const ltime = this.#parts.clocks.member.time - 1;
    if (ltime <= this.#clock) return;
    this.#clock = ltime;
    this.#parts.record({ kind: "clock", ltime });
  }
}

/** What a change of a member adds to the file: nothing, if others are to be tried in its stead. */
export function recordOf(kind: MemberEventKind, member: Member): SnapshotRecord | undefined {
  switch (kind) {
    case "member-join":
      return { kind: "alive", name: member.name, address: member.address };
    case "member-leave":
    case "member-failed":
      return { kind: "not-alive", name: member.name };
    case "member-update":
    case "member-reap":
      return undefined;
  }
}
