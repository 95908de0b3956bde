import { memberEventKinds } from "../base/cluster/member.ts";
import { OperatorError } from "../base/errors.ts";
import {
  createInvalidArgumentError,
  type Payload,
  validateFunction,
  validateString,
} from "./arguments.ts";
import type { Member } from "./members.ts";

/**
 * Types of membership change. A member joins, leaves gracefully, fails, updates its tags, or is
 * reaped (removed from the member list) some time after it left or failed. A member that rejoins
 * with a new address is reported as failed or left at the old address, and then as joined at the
 * new one.
 */
export type MemberEventType = `member-${"join" | "leave" | "failed" | "update" | "reap"}`;

/**
 * A change in cluster membership. The first change after a quiet second is delivered immediately,
 * unless it is a failure declared by timeout. Other changes are coalesced for one to three seconds.
 * If a member changes state several times during that period, only its latest state is reported.
 */
export interface MemberEvent {
  /** Type of the change. */
  readonly type: MemberEventType;
  /** The affected members, sorted by name. The array is never empty. */
  readonly members: readonly Member[];
}

/** A custom event that a member broadcast to the cluster. */
export interface UserEvent {
  /** Identifies the event as a user event. */
  readonly type: "user";
  /** Name of the event, such as `deploy`. */
  readonly name: string;
  /** The payload. All listeners share this buffer, so do not modify it. */
  readonly payload: Uint8Array;
  /** Lamport time. An event that causally follows another has a higher value. */
  readonly ltime: number;
  /**
   * Whether the event can be coalesced. If several events with the same name arrive within a short
   * period, listeners may receive only the latest.
   */
  readonly coalesce: boolean;
}

/** An incoming query, to which the local member may respond. */
export interface QueryEvent {
  /** Identifies the event as a query. */
  readonly type: "query";
  /** Name of the query. */
  readonly name: string;
  /** The payload. All listeners share this buffer, so do not modify it. */
  readonly payload: Uint8Array;
  /** Lamport time. A query that causally follows another has a higher value. */
  readonly ltime: number;
  /**
   * Sends the response. Rejects with an {@link OperatorError} if the query's deadline has passed, a
   * response was already sent, or the response exceeds `queryResponseSizeLimit`. The promise does
   * not have to be awaited, because it never causes an unhandled rejection.
   */
  respond(payload: Payload): Promise<void>;
}

/** Any event that can be delivered to a listener. */
export type ClusterEvent = MemberEvent | UserEvent | QueryEvent;

/**
 * The name of an event to subscribe to. Use an event type to receive all events of that type, or
 * `*` to receive every event. Use `user:NAME` or `query:NAME`, such as `user:deploy`, to receive
 * only user events or queries with that name.
 */
export type EventName =
  MemberEventType | "user" | `user:${string}` | "query" | `query:${string}` | "*";

/** The type of event that a listener for `Name` receives. */
export type EventOf<Name extends EventName> = Name extends MemberEventType
  ? MemberEvent
  : Name extends "user" | `user:${string}`
    ? UserEvent
    : Name extends "query" | `query:${string}`
      ? QueryEvent
      : ClusterEvent;

/**
 * An event listener. It is called once for each event, in order. If it throws or rejects, the error
 * is emitted as a process warning (see `process.on("warning")`) and other listeners are not
 * affected.
 */
export type Listener<Event> = (event: Event) => unknown;

export function isMemberEventType(name: string): name is MemberEventType {
  return memberEventKinds.some((type: MemberEventType) => type === name);
}

/** Validates the arguments of `on`. Throws {@link OperatorError} if either is invalid. */
export function validateSubscription(name: string, listener: unknown): void {
  if (
    !isMemberEventType(name) &&
    !/^(?:\*|(?:user|query)(?::.+)?)$/s.test(validateString("name", name))
  ) {
    throw createInvalidArgumentError(`unknown event ${JSON.stringify(name)}`);
  }
  validateFunction("listener", listener);
}

export function matchesEventName(name: EventName, event: ClusterEvent): boolean {
  if (name === "*" || name === event.type) return true;
  return "name" in event && name === `${event.type}:${event.name}`;
}
