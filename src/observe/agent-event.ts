import type { MemberEventKind } from "../base/cluster/member.ts";
import type { MemberReadiness } from "../base/cluster/readiness.ts";
import type { Millis } from "../base/units.ts";
import type { SwimObservation } from "../swim/observation.ts";

/**
 * An event that an agent observed or caused, as stored in its {@link EventHistory}. Events are
 * serialised to JSON without redaction, so they must never contain keys, tokens, payloads or script
 * output.
 */
export type AgentEvent =
  | Exclude<SwimObservation, { readonly kind: "acked" }>
  | MemberEventDispatchedEvent
  | HandlerFinishedEvent
  | BalancerReconciledEvent
  | ProcessStalledEvent
  | ReadinessChangedEvent
  | AgentStarted
  | AgentLeaving;

/**
 * A member event was dispatched to handlers and event streams. `nodes` holds at most {@link
 * maxMemberNamesPerEvent} names; `count` is the total.
 */
export interface MemberEventDispatchedEvent {
  readonly kind: "told";
  readonly event: MemberEventKind;
  readonly nodes: readonly string[];
  readonly count: number;
  /** For an update, how the tags of each of `nodes` have changed. It is not sent to other members. */
  readonly changes?: readonly string[] | undefined;
}

/** A handler run finished. */
export interface HandlerFinishedEvent {
  readonly kind: "handler";
  /** ID of the run in the handler journal. */
  readonly run: number;
  /**
   * Name of the program only. Its arguments may contain secrets, and other members can read this
   * event.
   */
  readonly script: string;
  /** The triggering event, such as `member-join`, `user:deploy`, `query:load` or `state`. */
  readonly event: string;
  readonly nodes: readonly string[];
  readonly count: number;
  readonly took: Millis;
  /** One-line error message, or undefined if the run succeeded. */
  readonly failure?: string | undefined;
}

/** A balancer reconciliation changed something or failed. */
export interface BalancerReconciledEvent {
  readonly kind: "applied";
  readonly balancer: string;
  /** Set if no proxy was observed, because the balancer has only run scripts or moved an address. */
  readonly target?: "handlers" | "command" | "virtual-ip" | undefined;
  readonly way: "none" | "runtime" | "reload";
  readonly took: Millis;
  /** One-line description of what triggered the reconciliation. */
  readonly cause: string;
  /**
   * Members whose servers changed. Holds at most {@link maxMemberNamesPerEvent} names; `count` is the
   * total.
   */
  readonly nodes: readonly string[];
  readonly count: number;
  /** Config version that the proxy now serves, or undefined if it is not confirmed yet. */
  readonly version?: string | undefined;
  readonly failure?: string | undefined;
}

/**
 * The local process stalled. `how` is `paused` if it got no CPU time (the process or VM was
 * stopped), `busy` if the event loop was blocked, and `clock` if the wall clock jumped, for example
 * after a suspend.
 */
export interface ProcessStalledEvent {
  readonly kind: "stalled";
  /** Name of the local node. */
  readonly node: string;
  readonly how: "paused" | "busy" | "clock";
  readonly took: Millis;
}

/** The readiness that the local member advertises has changed. */
interface ReadinessChangedEvent {
  readonly kind: "readiness";
  readonly node: string;
  readonly readiness: MemberReadiness;
  /** Why the supervised application is not ready, such as the failure of its check. */
  readonly reason?: string | undefined;
}

/** The local agent started. */
interface AgentStarted {
  readonly kind: "started";
  readonly node: string;
  /** Advertised address, as `ip:port`. */
  readonly address: string;
}

/** The local agent began a graceful leave. */
interface AgentLeaving {
  readonly kind: "leaving";
  readonly node: string;
}

/**
 * Maximum number of member names in one event. It bounds the size of the history when many members
 * change at once.
 */
export const maxMemberNamesPerEvent = 16;

export type AgentEventOfKind<K extends AgentEvent["kind"]> = Extract<
  AgentEvent,
  { readonly kind: K }
>;
