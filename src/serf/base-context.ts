import type { Log } from "../base/log.js";
import { type Meter, noMeter } from "../base/meter.js";
import { TimerQueue, type Timers } from "../base/timers.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import type { Host } from "../swim/host.js";
import type { Swim } from "../swim/swim.js";
import type { SerfConfig } from "./config.js";
import { CoordinateClient } from "./coordinate.js";
import { SerfCounters } from "./counters.js";
import type { SerfEvent, SerfOutput } from "./events.js";
import { LamportClock } from "./lamport.js";
import type { SnapshotRecord } from "./snapshot.js";
import { SnapshotRecorder } from "./snapshot-recorder.js";

/** All that a member needs of the outside. */
export interface SerfHost extends Pick<Host, "nonce" | "observe" | "random"> {
  /** Where the two layers write; Serf's users know them as components `serf` and `memberlist`. */
  readonly logs: { readonly serf: Log; readonly swim: Log };
  /**
   * Keeps changed keys beyond our end, primary first; without it they are lost then. Called before
   * the change is answered with yes. Throws {@link OperatorError}: then nothing has changed.
   */
  readonly saveKeyring?: (keys: readonly Bytes[]) => void;
  /**
   * What {@link Serf.members} or {@link Serf.suspects} say has changed. Called at once, before events
   * are collected, and in the middle of handling an input: a driver that wants to know more asks later.
   */
  readonly noteChange?: () => void;
  /** Without one, nothing is measured. */
  readonly meter?: Meter;
  /** Gives the timers of what sends, made of those of all; a simulation may hold them back. */
  readonly sendTimers?: (timers: Timers) => Timers;
}

/** Whether we are a member of the group. */
export type SerfState = "alive" | "leaving" | "left";

/** What changes about this member itself. */
export class OwnState {
  /** The instant of the input that is being handled. */
  now: Instant = 0;
  outbox: SerfOutput[] = [];
  state: SerfState = "alive";
  /** True once we gave up our name to another member. */
  stopped = false;
  tags: ReadonlyMap<string, string>;
  /** Joins under way that do not want to hear of the past. */
  joinsIgnoringOld = 0;
  /** The search for seeds, once it has begun. */
  seeds: { noteChange(now: Instant): void } | undefined;

  constructor(tags: ReadonlyMap<string, string>) {
    this.tags = new Map(tags);
  }
}

/** What every part of one Serf machine stands on. A part that calls another one adds it to this type. */
export interface SerfGround extends Readonly<ReturnType<typeof createSerfGround>> {
  readonly swim: Swim;
}

export function createSerfGround(config: SerfConfig, host: SerfHost) {
  const { name, snapshot } = config;
  const { meter = noMeter, random } = host;
  const own = new OwnState(config.tags);
  const clocks = {
    member: new LamportClock(),
    event: new LamportClock(),
    query: new LamportClock(),
  };
  const record = (record: SnapshotRecord) => own.outbox.push({ kind: "record", record });
  return {
    config,
    own,
    clocks,
    meter,
    random,
    log: host.logs.serf,
    timers: new TimerQueue(),
    counters: new SerfCounters(),
    coordinates: new CoordinateClient(name, random),
    recorder: snapshot && new SnapshotRecorder(snapshot, clocks.member, record),
    saveKeyring: (keys: readonly Bytes[]): void => host.saveKeyring?.(keys),
    /** The time of `count` gossip intervals. */
    rounds: (count: number): Millis => count * config.timing.gossipInterval,
    /** False as soon as we begin to leave, or give up our name. */
    staying: () => own.state === "alive" && !own.stopped,
    /** Tells users: handlers, streams and programs. */
    emit(event: SerfEvent): void {
      own.outbox.push({ kind: "event", event });
    },
    /** What is known of the members has changed; at once, before events are collected. */
    noteChange(): void {
      own.seeds?.noteChange(own.now);
      host.noteChange?.();
    },
  };
}
