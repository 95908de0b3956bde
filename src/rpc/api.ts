import type { Position } from "../base/coordinate-distance.js";
import type { KeyOperation, KeyReport } from "../base/key-report.js";
import type { Member } from "../base/member.js";
import type { Bytes, Millis } from "../base/units.js";

/** What user events and queries have in common. */
interface NamedPayload {
  readonly ltime: number;
  readonly name: string;
  readonly payload: Bytes;
}

/** A record of an event stream as a client sees it. The `id` is for the respond command, on this connection. */
export type RpcEvent =
  | { readonly kind: "member"; readonly event: string; readonly members: readonly Member[] }
  | ({ readonly kind: "user"; readonly coalesce: boolean } & NamedPayload)
  | ({ readonly kind: "query"; readonly id: number } & NamedPayload);

/**
 * One record of an event stream as the agent gives it to the server. The id of a query is the
 * agent's own here, for {@link RpcApi.respond}; the server hands out ids of its own per connection.
 * Answers are taken for `expiresIn` from now on.
 */
export type StreamRecord =
  | Exclude<RpcEvent, { kind: "query" }>
  | (Extract<RpcEvent, { kind: "query" }> & { readonly expiresIn: Millis });

export interface MemberFilter {
  /** Regular expressions, each matched as `^RE$`; empty means any. */
  readonly name: string;
  readonly status: string;
  readonly tags: ReadonlyMap<string, string>;
}

/** A question to the cluster. */
export interface RpcQuestion {
  readonly name: string;
  readonly payload: Bytes;
  /** Only these members answer; empty means all. */
  readonly filterNodes: readonly string[];
  /** Regular expressions that the members' tags have to match, not anchored. */
  readonly filterTags: ReadonlyMap<string, string>;
  readonly requestAck: boolean;
  /** Through how many further members each answer comes as well; 0 to 255. */
  readonly relayFactor: number;
  /** How long answers are taken; undefined: as long as a cluster of that size needs. */
  readonly timeout: Millis | undefined;
}

/** What one member says to a query. */
export type QueryAnswer =
  | { readonly kind: "ack"; readonly from: string }
  | { readonly kind: "response"; readonly from: string; readonly payload: Bytes };

/** What comes of a query; nothing follows `done`. */
export type QueryRecord = QueryAnswer | { readonly kind: "done" };

/** The report of an operation that was refused before any member heard of it. */
export function refusedKeys(error: string): KeyReport {
  const counts = { numNodes: 0, numResponses: 0, numErrors: 0 };
  return { messages: new Map(), keys: new Map(), ...counts, error };
}

/** A point in Vivaldi's space, in seconds but for `error`, which has no unit. */
export interface RpcCoordinate extends Position {
  readonly error: number;
}

export type Stats = ReadonlyMap<string, ReadonlyMap<string, string>>;

/** Ends a subscription; calling it twice is harmless. */
export type Unsubscribe = () => void;

/**
 * What the RPC server asks of the agent. A thrown OperatorError (or a rejected promise) becomes the
 * `Error` of the response, word for word.
 */
export interface RpcApi {
  /** All, or those that pass `filter`. Throws OperatorError on a pattern that does not compile. */
  members(filter?: MemberFilter): readonly Member[];
  /** Resolves with the number of addresses that answered; rejects with the failures if none did. */
  join(existing: readonly string[], replay: boolean): Promise<number>;
  /** Resolves when the leave is done; the agent exits after the answer was flushed. */
  leave(): Promise<void>;
  forceLeave(node: string, prune: boolean): Promise<void>;
  /** Deletes first, then sets. */
  setTags(set: ReadonlyMap<string, string>, remove: readonly string[]): Promise<void>;
  userEvent(name: string, payload: Bytes, coalesce: boolean): void;
  stats(): Stats;
  /** `filter` is a comma list as in `-event-handler`; throws OperatorError("Invalid event filter"). */
  subscribe(filter: string, sink: (record: StreamRecord) => void): Unsubscribe;
  /** Sends the buffered lines of at least `level`, then follows. Throws OperatorError("Unknown log level: X"). */
  monitor(level: string, sink: (line: string) => void): Unsubscribe;
  /**
   * Asks the cluster. `done` comes at the deadline, not before, unless the result is called: then
   * at once. Throws OperatorError on a name or a size that is not allowed.
   */
  query(question: RpcQuestion, sink: (record: QueryRecord) => void): Unsubscribe;
  /** `key` is in base64; empty for `list`. What goes wrong stands in the report. */
  keys(operation: KeyOperation, key: string): Promise<KeyReport>;
  /** Undefined if none is known of `node`. */
  coordinate(node: string): RpcCoordinate | undefined;
  /** What our agents can be asked beyond Serf's commands: `body` is an object. Throws OperatorError. */
  ask(topic: string, body: object): Promise<unknown>;
  /** Throws OperatorError if the query is unknown, over, or answered. */
  respond(id: number, payload: Bytes): void;
}
