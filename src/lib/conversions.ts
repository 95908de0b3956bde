// Conversions between the library's public types and the internal RPC types.

import { EventEmitter, on } from "node:events";
import { formatIp } from "../base/cluster/address.ts";
import type { KeyReport as ClusterKeyReport } from "../base/cluster/key-report.ts";
import type { Member as ClusterMember } from "../base/cluster/member.ts";
import { asOperatorErrorOrRethrow, OperatorError, withDefaultErrorCode } from "../base/errors.ts";
import type * as rpc from "../rpc/api.ts";
import type { RemoteQuery } from "../rpc/client.ts";
import { getRpcErrorCode, parseJoinFailures } from "../rpc/errors.ts";
import { maxQueryTimeout, maxRelayFactor } from "../rpc/messages.ts";
import {
  createInvalidArgumentError,
  encodePayload,
  type Payload,
  validateBoolean,
  validateString,
  validateStringArray,
  validateStringRecord,
} from "./arguments.ts";
import { type ClusterEvent, isMemberEventType } from "./events.ts";
import type { Member, MemberFilter, Stats } from "./members.ts";
import { KeyError, type KeyReport, type QueryOptions, type QueryReply } from "./queries.ts";

export function toPublicMember({ name, address, tags, status }: ClusterMember): Member {
  return {
    name,
    address: formatIp(address.ip),
    port: address.port,
    tags: toFrozenRecord(tags),
    status,
  };
}

/**
 * Converts a public member filter to its RPC form. Throws {@link OperatorError} if a pattern is not
 * a string.
 */
export function toRpcMemberFilter({
  name = "",
  status = "",
  tags = {},
}: MemberFilter): rpc.MemberFilter {
  return {
    name: validateString("name", name),
    status: validateString("status", status),
    tags: validateStringRecord("tags", tags),
  };
}

export function toPublicStats(sections: rpc.RpcStats): Stats {
  return toFrozenRecord([...sections].map(([name, pairs]) => [name, toFrozenRecord(pairs)]));
}

/**
 * Converts an RPC event to a public event, or returns undefined for an event type unknown to this
 * version. `sendResponse` implements `respond` on query events.
 */
export function toClusterEvent(
  event: rpc.RpcEvent,
  sendResponse: (id: number, payload: Uint8Array) => Promise<void>,
): ClusterEvent | undefined {
  switch (event.kind) {
    case "member": {
      if (!isMemberEventType(event.event)) return undefined;
      return { type: event.event, members: event.members.map(toPublicMember) };
    }
    case "user": {
      const { name, payload, ltime, coalesce } = event;
      return { type: "user", name, payload, ltime, coalesce };
    }
    case "query": {
      const { id, name, payload, ltime } = event;
      const send = async (response: Payload) => await sendResponse(id, encodePayload(response));
      const respond = (response: Payload): Promise<void> => {
        const sent = send(response);
        // Prevent an unhandled rejection. A caller that awaits the promise still sees the error.
        sent.catch(() => {});
        return sent;
      };
      return { type: "query", name, payload, ltime, respond };
    }
  }
}

/**
 * Converts the arguments of `query` to RPC parameters. Throws {@link OperatorError} if an option is
 * out of range or has the wrong type.
 */
export function toRpcQuery(
  name: string,
  payload: Payload,
  options: QueryOptions,
): rpc.RpcQueryParams {
  const { filterNodes = [], filterTags = {}, requestAck = false, timeout = 0 } = options;
  const { relayFactor = 0 } = options;
  if (!Number.isInteger(relayFactor) || relayFactor < 0 || relayFactor > maxRelayFactor) {
    throw createInvalidArgumentError(
      `"relayFactor" must be between 0 and ${maxRelayFactor}, got ${relayFactor}`,
    );
  }
  if (!Number.isFinite(timeout) || timeout < 0) {
    throw createInvalidArgumentError(
      `"timeout" must be a non-negative number of milliseconds, got ${timeout}`,
    );
  }
  return {
    name: validateString("name", name),
    payload: encodePayload(payload),
    filterNodes: validateStringArray("filterNodes", filterNodes),
    filterTags: validateStringRecord("filterTags", filterTags),
    requestAck: validateBoolean("requestAck", requestAck),
    relayFactor,
    timeout: timeout === 0 ? undefined : Math.min(timeout, maxQueryTimeout),
  };
}

/** Starts the query on first iteration and yields its replies until it ends. */
export async function* iterateQueryReplies(
  startQuery: (sink: (reply: rpc.RpcQueryReply) => void) => Promise<RemoteQuery>,
): AsyncGenerator<QueryReply, void, undefined> {
  const query = new EventEmitter();
  /**
   * Queues replies until they are consumed. It is bounded by one ack and one response per member.
   */
  const replies: AsyncIterable<QueryReply[]> = on(query, "reply", { close: ["over"] });
  const { stop, done } = await startQuery((reply) => query.emit("reply", toQueryReply(reply)));
  let isDone = false;
  const end = (): void => {
    isDone = true;
    query.emit("over");
  };
  done.then(end, end);
  try {
    for await (const emitted of replies) yield* emitted;
    await done;
  } finally {
    // The caller has stopped iterating, so a failure to cancel the query does not matter.
    if (!isDone) stop().catch(() => {});
  }
}

function toQueryReply(reply: rpc.RpcQueryReply): QueryReply {
  const { kind, from } = reply;
  return kind === "ack" ? { type: kind, from } : { type: kind, from, payload: reply.payload };
}

/**
 * Converts the result of a keyring operation. Throws {@link KeyError} unless it succeeded on every
 * member.
 */
export function toKeyReport({ messages, keys, error, ...counts }: ClusterKeyReport): KeyReport {
  const report = { messages: toFrozenRecord(messages), keys: toFrozenRecord(keys), ...counts };
  if (error !== undefined) throw new KeyError(error, report);
  return report;
}

/** Rethrows a join failure with Serf's multi-line error list collapsed to a single line. */
export function rethrowJoinError(cause: unknown): never {
  const { message } = asOperatorErrorOrRethrow(cause);
  const failures = parseJoinFailures(message);
  throw new OperatorError(failures.length === 0 ? message.trim() : failures.join("; "), { cause });
}

/**
 * Rethrows an error from the embedded agent with the code that an RPC client would receive. The
 * code is looked up by message, because the Serf layer uses the error strings of the RPC protocol.
 */
export function rethrowWithRpcCode(cause: unknown): never {
  const error = asOperatorErrorOrRethrow(cause);
  throw withDefaultErrorCode(error, getRpcErrorCode(error.message));
}

/** Calls the embedded agent synchronously. Errors pass through {@link rethrowWithRpcCode}. */
export function callWithRpcCode<Result>(call: () => Result): Result {
  try {
    return call();
  } catch (cause) {
    return rethrowWithRpcCode(cause);
  }
}

/**
 * Builds a frozen object with a null prototype. Keys come from the network, and a member must not
 * appear to have an inherited tag such as `constructor`.
 */
function toFrozenRecord<Value>(pairs: Iterable<[string, Value]>): Readonly<Record<string, Value>> {
  const record = Object.create(null) as Record<string, Value>;
  for (const [name, value] of pairs) record[name] = value;
  return Object.freeze(record);
}
