import type { Member, MemberEventKind } from "../../base/cluster/member.ts";
import { scheduleRepeating, type TimerScheduler } from "../../base/time/timers.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { LamportTime } from "../../wire/serf-messages.ts";
import type { LamportClock } from "../lamport-clock.ts";
import {
  coversSkippedEvents,
  type SnapshotClockKind,
  type SnapshotRecord,
  type SnapshotState,
} from "./snapshot.ts";

/**
 * Whether a node that leaves is expected back, as when its service is restarted. Only a permanent
 * leave discards the snapshot, and only a restart can ask peers to reconnect.
 */
export type LeaveKind = "permanent" | "restart";

/** Interval at which the member clock is checked and recorded. */
const clockInterval: Millis = 500;

/**
 * Emits the snapshot records that let the node rejoin and restore its clocks after a restart. It
 * receives every change immediately, before event coalescing.
 */
export class SnapshotRecorder {
  readonly #localName: string;
  readonly #clock: LamportClock;
  readonly #record: (record: SnapshotRecord) => void;
  /** The last recorded time of each clock. */
  readonly #times: Record<SnapshotClockKind, LamportTime>;
  #coversSkippedEvents: boolean;
  #leave: LeaveKind | undefined;

  /** `recovered` is the state already in the snapshot file, and `clock` is the member clock. */
  constructor(
    localName: string,
    recovered: SnapshotState,
    clock: LamportClock,
    record: (record: SnapshotRecord) => void,
  ) {
    const { eventClock, queryClock } = recovered;
    this.#localName = localName;
    this.#coversSkippedEvents = coversSkippedEvents(recovered, localName);
    this.#clock = clock;
    this.#record = record;
    this.#times = { clock: recovered.clock, "event-clock": eventClock, "query-clock": queryClock };
  }

  start(timers: TimerScheduler, now: Instant): void {
    scheduleRepeating(timers, now, clockInterval, () => this.#recordClock());
  }

  recordMemberEvent(kind: MemberEventKind, member: Member): void {
    if (this.#leave !== undefined) return;
    const record = toSnapshotRecord(kind, member);
    if (record !== undefined) this.#record(record);
    const isLocalJoin = kind === "member-join" && member.name === this.#localName;
    if (isLocalJoin && this.#coversSkippedEvents) this.#repeatEventClock();
    this.#recordClock();
  }

  /** Records the Lamport time of an accepted user event or query, including internal queries. */
  witness(kind: "event-clock" | "query-clock", ltime: LamportTime): void {
    // With `rejoin_after_leave`, an event that arrives during the leave must not be handled again.
    if (kind === "event-clock" || this.#leave !== "permanent") this.#advance(kind, ltime);
  }

  /** Moves the event clock back to `ltime`. As in Serf, the last line of each clock counts. */
  rewindEventClock(ltime: LamportTime): void {
    this.#times["event-clock"] = ltime;
    this.#repeatEventClock();
  }

  /** Records that the event clock is past the cluster's old events. See {@link coversSkippedEvents}. */
  confirmEventClock(): void {
    if (!this.#coversSkippedEvents) this.#repeatEventClock();
    this.#coversSkippedEvents = true;
  }

  /**
   * Records a graceful leave. Later member events are not recorded, so members that stop together
   * still find each other. After a permanent leave, neither are queries.
   */
  recordLeave(kind: LeaveKind): void {
    if (this.#leave !== undefined) return;
    this.#leave = kind;
    if (kind === "permanent") this.#record({ kind: "leave" });
  }

  /** Records the last witnessed time, which is one less than the clock's current value. */
  #recordClock(): void {
    this.#advance("clock", this.#clock.time - 1);
  }

  #repeatEventClock(): void {
    this.#record({ kind: "event-clock", ltime: this.#times["event-clock"] });
  }

  #advance(kind: SnapshotClockKind, ltime: LamportTime): void {
    if (ltime <= this.#times[kind]) return;
    this.#times[kind] = ltime;
    this.#record({ kind, ltime });
  }
}

/** Returns the snapshot record for a member event. Only joins, leaves and failures are recorded. */
export function toSnapshotRecord(
  kind: MemberEventKind,
  { address, name }: Member,
): SnapshotRecord | undefined {
  if (kind === "member-join") return { kind: "alive", name, address };
  if (kind === "member-leave" || kind === "member-failed") return { kind: "not-alive", name };
  return undefined;
}
