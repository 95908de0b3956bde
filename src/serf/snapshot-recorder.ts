import type { Member, MemberEventKind } from "../base/member.js";
import { repeat, type Timers } from "../base/timers.js";
import type { Instant, Millis } from "../base/units.js";
import type { LamportTime } from "../wire/serf-messages.js";
import type { LamportClock } from "./lamport.js";
import type { ClockKind, SnapshotRecord, SnapshotState } from "./snapshot.js";

/** How often the clock of the members is looked at. */
const clockInterval: Millis = 500;

/**
 * Tells the snapshot file all that it needs for the next start, as it happens and before anything is
 * coalesced.
 */
export class SnapshotRecorder {
  readonly #clock: LamportClock;
  readonly #record: (record: SnapshotRecord) => void;
  /** The times that the file has. */
  readonly #times: Record<ClockKind, LamportTime>;
  #leaving = false;

  /** `recovered` is what the file says already, `clock` that of the members. */
  constructor(
    recovered: SnapshotState,
    clock: LamportClock,
    record: (record: SnapshotRecord) => void,
  ) {
    const { eventClock, queryClock } = recovered;
    this.#clock = clock;
    this.#record = record;
    this.#times = { clock: recovered.clock, "event-clock": eventClock, "query-clock": queryClock };
  }

  start(timers: Timers, now: Instant): void {
    repeat(timers, now, clockInterval, () => this.#recordClock());
  }

  member(kind: MemberEventKind, member: Member): void {
    if (this.#leaving) return;
    const record = snapshotRecordOf(kind, member);
    if (record !== undefined) this.#record(record);
    this.#recordClock();
  }

  /** A user event or a query of this time was taken in, even one of Serf's own. */
  witness(kind: "event-clock" | "query-clock", ltime: LamportTime): void {
    if (!this.#leaving) this.#advance(kind, ltime);
  }

  /** We leave on purpose: what happens from now on is no matter of the next start. */
  leave(): void {
    if (this.#leaving) return;
    this.#leaving = true;
    this.#record({ kind: "leave" });
  }

  /** The last time that was seen, which is one before the next to be given. */
  #recordClock(): void {
    this.#advance("clock", this.#clock.time - 1);
  }

  #advance(kind: ClockKind, ltime: LamportTime): void {
    if (ltime <= this.#times[kind]) return;
    this.#times[kind] = ltime;
    this.#record({ kind, ltime });
  }
}

/** What a change of a member adds to the file: only its coming and its going count. */
export function snapshotRecordOf(
  kind: MemberEventKind,
  { address, name }: Member,
): SnapshotRecord | undefined {
  if (kind === "member-join") return { kind: "alive", name, address };
  if (kind === "member-leave" || kind === "member-failed") return { kind: "not-alive", name };
  return undefined;
}
