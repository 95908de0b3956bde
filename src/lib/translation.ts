// Conversions between the library's public types and the internal RPC types.

import { EventEmitter, on } from "node:events";
import { formatIp } from "../base/address.js";
import { asOperatorError, OperatorError, withFallbackCode } from "../base/errors.js";
import type { KeyReport as ClusterKeyReport } from "../base/key-report.js";
import type { Member as ClusterMember } from "../base/member.js";
import type * as rpc from "../rpc/api.js";
import type { RemoteQuery } from "../rpc/client.js";
import { parseJoinFailures, rpcErrorCode } from "../rpc/errors.js";
import { maxQueryTimeout, maxRelayFactor } from "../rpc/messages.js";
import { bytesOf, flagOf, type Payload, pairsOf, textOf, textsOf } from "./arguments.js";
import { type ClusterEvent, isMemberEvent } from "./events.js";
import type { Member, MemberFilter, Stats } from "./members.js";
import { KeyError, type KeyReport, type QueryOptions, type QueryReply } from "./queries.js";

export function publicMember({ name, address, tags, status }: ClusterMember): Member {
  return { name, address: formatIp(address.ip), port: address.port, tags: recordOf(tags), status };
}

/** Throws {@link OperatorError} if a pattern is not a string. */
export function patternsOf({ name = "", status = "", tags = {} }: MemberFilter): rpc.MemberFilter {
  return {
    name: textOf("name", name),
    status: textOf("status", status),
    tags: pairsOf("tags", tags),
  };
}

export function publicStats(sections: rpc.Stats): Stats {
  return recordOf([...sections].map(([name, pairs]) => [name, recordOf(pairs)]));
}

/**
 * Converts an RPC event to a public event, or returns undefined for an event type unknown to this
 * version. `sendResponse` implements `respond` on query events.
 */
export function clusterEvent(
  event: rpc.RpcEvent,
  answer: (id: number, payload: Uint8Array) => Promise<void>,
): ClusterEvent | undefined {
  switch (event.kind) {
    case "member": {
      if (!isMemberEvent(event.event)) return undefined;
      return { type: event.event, members: event.members.map(publicMember) };
    }
    case "user": {
      const { name, payload, ltime, coalesce } = event;
      return { type: "user", name, payload, ltime, coalesce };
    }
    case "query": {
      const { id, name, payload, ltime } = event;
      const send = async (response: Payload) => await answer(id, bytesOf(response));
      const respond = (response: Payload): Promise<void> => {
        const answered = send(response);
        // Prevent an unhandled rejection. A caller that awaits the promise still sees the error.
        answered.catch(() => {});
        return answered;
      };
      return { type: "query", name, payload, ltime, respond };
    }
  }
}

/** Throws {@link OperatorError} if an option is out of range or has the wrong type. */
export function questionOf(
  name: string,
  payload: Payload,
  options: QueryOptions,
): rpc.RpcQueryParams {
  const { filterNodes = [], filterTags = {}, requestAck = false, timeout = 0 } = options;
  const { relayFactor = 0 } = options;
  if (!Number.isInteger(relayFactor) || relayFactor < 0 || relayFactor > maxRelayFactor) {
    throw new OperatorError(`"relayFactor" must be 0 to ${maxRelayFactor}, not ${relayFactor}`, {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    });
  }
  if (!Number.isFinite(timeout) || timeout < 0) {
    throw new OperatorError(`"timeout" must be milliseconds, not negative, not ${timeout}`, {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    });
  }
  return {
    name: textOf("name", name),
    payload: bytesOf(payload),
    filterNodes: textsOf("filterNodes", filterNodes),
    filterTags: pairsOf("filterTags", filterTags),
    requestAck: flagOf("requestAck", requestAck),
    relayFactor,
    timeout: timeout === 0 ? undefined : Math.min(timeout, maxQueryTimeout),
  };
}

/** Starts the query on first iteration and yields its replies until it ends. */
export async function* repliesTo(
  ask: (sink: (answer: rpc.RpcQueryReply) => void) => Promise<RemoteQuery>,
): AsyncGenerator<QueryReply, void, undefined> {
  const query = new EventEmitter();
  /** Buffers at most one ack and one response per member. */
  const replies: AsyncIterable<QueryReply[]> = on(query, "reply", { close: ["over"] });
  const { stop, done } = await ask((answer) => query.emit("reply", replyOf(answer)));
  let isOver = false;
  const end = (): void => {
    isOver = true;
    query.emit("over");
  };
  done.then(end, end);
  try {
    for await (const emitted of replies) yield* emitted;
    await done;
  } finally {
    // The caller has stopped iterating, so a failure to cancel the query does not matter.
    if (!isOver) stop().catch(() => {});
  }
}

function replyOf(answer: rpc.RpcQueryReply): QueryReply {
  const { kind, from } = answer;
  return kind === "ack" ? { type: kind, from } : { type: kind, from, payload: answer.payload };
}

/**
 * Converts the result of a keyring operation. Throws {@link KeyError} unless it succeeded on every
 * member.
 */
export function keyReportOf({ messages, keys, error, ...counts }: ClusterKeyReport): KeyReport {
  const report = { messages: recordOf(messages), keys: recordOf(keys), ...counts };
  if (error !== undefined) throw new KeyError(error, report);
  return report;
}

/** Rethrows a join failure with Serf's multi-line error list collapsed to a single line. */
export function failJoin(cause: unknown): never {
  const { message } = asOperatorError(cause);
  const failures = parseJoinFailures(message);
  throw new OperatorError(failures.length === 0 ? message.trim() : failures.join("; "), { cause });
}

/**
 * Rethrows an error of the embedded agent with the code that an RPC client would get for it. The
 * Serf layer reports errors in Serf's own words, which are the error strings of the RPC protocol.
 */
export function rethrowWithRpcCode(thrown: unknown): never {
  const error = asOperatorError(thrown);
  throw withFallbackCode(error, rpcErrorCode(error.message));
}

/** Calls the embedded agent synchronously. Errors pass through {@link rethrowWithRpcCode}. */
export function callWithRpcCode<Result>(call: () => Result): Result {
  try {
    return call();
  } catch (thrown) {
    return rethrowWithRpcCode(thrown);
  }
}

/**
 * Builds a frozen object with a null prototype. Keys come from the network, and a member must not
 * appear to have an inherited tag such as `constructor`.
 */
function recordOf<Value>(pairs: Iterable<[string, Value]>): Readonly<Record<string, Value>> {
  const record = Object.create(null) as Record<string, Value>;
  for (const [name, value] of pairs) record[name] = value;
  return Object.freeze(record);
}
