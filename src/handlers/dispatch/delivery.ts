// The terms that the queues, the scheduler and the sources share. A source queues one delivery for
// each handler that takes a change or a message, and the scheduler runs the deliveries in batches.

import type { Member, MemberEventKind } from "../../base/cluster/member.js";
import type { PoolServer } from "../../base/cluster/pool-handlers.js";
import type { Instant, Millis } from "../../base/units.js";
import type { MemberEvent, QueryEvent, UserEvent } from "../../serf/events.js";
import type { HandlerEvent } from "../script/handler-input.js";
import type { EventLabel, StateHandlerSpec } from "./handler-spec.js";
import type { CompletedRun } from "./script-runner.js";

/** One filter with its script. A reload keeps the object unless it changes the script's filters. */
export interface Handler {
  readonly script: string;
  /** Undefined for an event handler. */
  readonly state: StateHandlerSpec | undefined;
  readonly source: Source;
  /** A state handler takes every member event. */
  takes(event: EventLabel): boolean;
  /** Whether the filter has the `retry:` prefix. */
  retries: boolean;
  /** The position in the configuration. */
  index: number;
  /** The name of a lock. The handlers of one group run one at a time. */
  group: string;
  isRemoved?: boolean;
}

/** Where a handler's member events come from: the member list or the handler pool. */
export interface Source {
  readonly isPool: boolean;
  /** Returns the time before which the source does not let a delivery start. */
  getHoldEnd?(delivery: Delivery): Instant;
  getMaxRetryDelay?(delivery: ChangeDelivery): Millis;
  /** Returns the part of a batch to run now, or undefined if it has put other deliveries first. */
  reviseBatch?(batch: ChangeBatch): ChangeBatch | undefined;
  /** Returns the script's input, or undefined if the run has become unnecessary. */
  prepareRun(batch: Batch, event: HandlerEvent | undefined): PreparedRun | undefined;
}

export interface PreparedRun {
  readonly event: HandlerEvent;
  /** Called once the backlog reflects the result. */
  onEnd?(run: CompletedRun): void;
}

/** What happened to one member. */
export interface Change {
  readonly type: "departure" | "join" | "update";
  readonly kind: MemberEventKind;
  /** Changes with the same key are merged. It is the member's name, or the server in a pool. */
  readonly key: string;
  /** What a script may remove the member by, apart from its name. */
  readonly address: string;
  member: Member;
  /** For an update, the member as the handler last saw it. */
  before?: Member | undefined;
  /** Set in a pool. */
  readonly server?: PoolServer | undefined;
  /** Set if the proxy has the server from before a restart or a reload, or at least may have it. */
  readonly inheritance?: "known" | "possible" | undefined;
}

/** A failed run. The deliveries that share this object are retried as one batch. */
export interface Retry {
  readonly run: CompletedRun;
  readonly failedAt: Instant;
  /** Determines the delay. 0 means that the retry is due at once. */
  readonly backoffs: number;
}

/** The progress of a delivery. */
export interface Progress {
  handler: Handler;
  /** The order of arrival. The deliveries of one event have the same ID. */
  readonly id: number;
  readonly queuedAt: Instant;
  /** What the journal records for the first attempt. */
  cause: "event" | "recovery" | "rerun" | "retry";
  /** The number of runs that have ended. */
  attempts: number;
  /** How often the delivery has been backed off. */
  backoffs: number;
  /** Set between a failed run and the next one. */
  retry?: Retry | undefined;
  /** Why the last run failed. */
  failure?: string | undefined;
  isRunning?: boolean;
}

export interface ChangeDelivery extends Progress, Change {
  /** The ID of the oldest change that was merged into this one. */
  readonly firstId: number;
  /** How many runs the group had started when the change arrived. */
  round: number;
  /** Whether the opposite change would cancel this one, because no script can have seen its effect. */
  isRevocable?: boolean;
  /** Whether a later change has reversed or replaced this one. */
  isObsolete?: boolean;
  /** Whether it goes first in its group, without waiting for other groups. */
  isExpedited?: boolean;
  /** Set for a departure that is not a change of its own. It gets only one attempt. */
  readonly purpose?: "repeat" | "undo" | undefined;
  /** What later handlers were given too early, and get again when this delivery is finished. */
  readonly followers: Set<ChangeDelivery>;
  /** Whether the proxy has been seen to reload for one of the attempts. Set in a pool. */
  hasReloaded?: () => boolean;
}

export interface MessageDelivery extends Progress {
  readonly type: "user" | "query";
  readonly event: UserEvent | QueryEvent;
}

/** A run that an operator has requested. */
export interface RerunDelivery extends Progress {
  readonly type: "rerun";
  /** Undefined for a state handler, which gets its current list. */
  readonly event: MemberEvent | UserEvent | undefined;
  /** The journal ID of the run to repeat. */
  readonly originalRunId: number;
  /** Receives the ID of the new run, or undefined if the script did not run. */
  readonly done: (runId: number | undefined) => void;
}

export type Delivery = ChangeDelivery | MessageDelivery | RerunDelivery;

/** The deliveries of one run. Only changes are batched. */
export type Batch<Item = Delivery> = readonly [Item, ...Item[]];

export type ChangeBatch = Batch<ChangeDelivery>;

export interface ActiveRun {
  /** The handler at the start of the run. A reload can give the batch another. */
  readonly handler: Handler;
  readonly batch: Batch;
  readonly startedAt: Instant;
  /** The failure that the run retries. */
  readonly retry: Retry | undefined;
  readonly controller: AbortController;
}
