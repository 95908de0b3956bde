import { OperatorError } from "../base/errors.js";
import { memberEvents } from "../base/member.js";
import { checkFunction, type Payload, textOf } from "./arguments.js";
import type { Member } from "./members.js";

/**
 * What can happen to members: they join; leave on purpose; fail; change their tags; are forgotten, long after
 * they left or failed. One that returns at another address has failed, or left, there and joins here.
 */
export type MemberEventType = `member-${"join" | "leave" | "failed" | "update" | "reap"}`;

/**
 * Members changed. Changes are collected until a second has passed without another, three seconds at
 * most, and each member is told of by what is true of it in the end.
 */
export interface MemberEvent {
  readonly type: MemberEventType;
  /** Never empty; sorted by name. */
  readonly members: readonly Member[];
}

/** A member has told all members something. */
export interface UserEvent {
  readonly type: "user";
  readonly name: string;
  /** Shared by all listeners: not to be changed. */
  readonly payload: Uint8Array;
  /** Lamport time: of two events, one that knew of the other has the higher. */
  readonly ltime: number;
  /** Of several events of this name within a moment, listeners may be told of the newest alone. */
  readonly coalesce: boolean;
}

/** A member asks, and this one may answer. */
export interface QueryEvent {
  readonly type: "query";
  readonly name: string;
  /** Shared by all listeners: not to be changed. */
  readonly payload: Uint8Array;
  /** Lamport time: of two queries, one that knew of the other has the higher. */
  readonly ltime: number;
  /**
   * Answers, once, until the time of the query is over. Rejects with an {@link OperatorError} if it
   * is too late, answered already, or longer than `queryResponseSizeLimit`. The program need not wait for
   * it: a rejection that is not looked at does no harm.
   */
  respond(payload: Payload): Promise<void>;
}

/** Anything that listeners are told. */
export type ClusterEvent = MemberEvent | UserEvent | QueryEvent;

/**
 * What can be listened to: one kind of event, all user events or queries or those of one name, as in
 * `user:deploy`, or `*` for everything.
 */
export type EventName =
  | MemberEventType
  | "user"
  | `user:${string}`
  | "query"
  | `query:${string}`
  | "*";

/** The events that a listener of `Name` is told. */
export type EventOf<Name extends EventName> = Name extends MemberEventType
  ? MemberEvent
  : Name extends "user" | `user:${string}`
    ? UserEvent
    : Name extends "query" | `query:${string}`
      ? QueryEvent
      : ClusterEvent;

/**
 * Is called with one event after the other. What it throws, or rejects with, is told as a process
 * warning (`process.on("warning")`; by default Node.js prints it) and disturbs no other listener.
 */
export type Listener<Event> = (event: Event) => unknown;

export function isMemberEvent(name: string): name is MemberEventType {
  return memberEvents.some((type: MemberEventType) => type === name);
}

/** Checks the arguments of `on`. Throws {@link OperatorError}. */
export function checkListener(name: string, listener: unknown): void {
  if (!isMemberEvent(name) && !/^(?:\*|(?:user|query)(?::.+)?)$/s.test(textOf("name", name))) {
    throw new OperatorError(`there is no event ${JSON.stringify(name)} to listen to`, {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    });
  }
  checkFunction("listener", listener);
}

export function isWanted(name: EventName, event: ClusterEvent): boolean {
  if (name === "*" || name === event.type) return true;
  return "name" in event && name === `${event.type}:${event.name}`;
}
