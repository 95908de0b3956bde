import type { Log } from "../base/log.js";
import type { Meter } from "../base/meter.js";
import type { Random } from "../base/random.js";
import type { TimerQueue } from "../base/timers.js";
import type { Bytes, Instant } from "../base/units.js";
import type { Swim } from "../swim/swim.js";
import type { SerfConfig } from "./config.js";
import type { CoordinateClient } from "./coordinate-client.js";
import type { SerfCounters } from "./counters.js";
import type { SerfEvent } from "./events.js";
import type { LamportClock } from "./lamport.js";
import type { SnapshotRecord } from "./snapshot.js";

/** The machine that the parts make up, as they see it. */
export interface Surroundings {
  readonly config: SerfConfig;
  readonly timers: TimerQueue;
  readonly log: Log;
  readonly random: Random;
  readonly counters: SerfCounters;
  readonly meter: Meter;
  /** The instant of the input that is being handled. */
  now(): Instant;
  /** Our own tags, as they are now. */
  tags(): ReadonlyMap<string, string>;
  /** False from the moment on at which we leave. */
  staying(): boolean;
  /** True while a join of ours is under way that does not want to hear of the past. */
  ignoresOld(): boolean;
  /** Tells users: handlers, streams and programs. */
  emit(event: SerfEvent): void;
  /** What is known of the members has changed; at once, before events are collected. */
  noteChange(): void;
  /** Adds to the snapshot. */
  record(record: SnapshotRecord): void;
  /** Keeps the keys beyond our end, primary first; throws {@link OperatorError}. */
  saveKeyring(keys: readonly Bytes[]): void;
  /** Ends this member, without a leave. */
  stop(reason: string): void;
}

/** Serf's three clocks. */
export interface Clocks {
  readonly member: LamportClock;
  readonly event: LamportClock;
  readonly query: LamportClock;
}

/** What every part stands on, the tables of members and broadcasts included. */
export interface Ground extends Surroundings {
  readonly clocks: Clocks;
  readonly swim: Swim;
  readonly coordinates: CoordinateClient;
}
