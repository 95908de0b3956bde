import { EventEmitter, on } from "node:events";
import { formatIp } from "../base/address.js";
import { asFault, OperatorError, withFallbackCode } from "../base/errors.js";
import type { KeyReport as ClusterKeyReport } from "../base/key-report.js";
import type { Member as ClusterMember } from "../base/member.js";
import type * as rpc from "../rpc/api.js";
import type { RemoteQuery } from "../rpc/client.js";
import { parseJoinFailures, rpcErrorCode } from "../rpc/errors.js";
import { longestQuery, maxRelays } from "../rpc/messages.js";
import { bytesOf, flagOf, type Payload, pairsOf, textOf, textsOf } from "./arguments.js";
import { type ClusterEvent, isMemberEvent } from "./events.js";
import type { Member, MemberFilter, Stats } from "./members.js";
import { KeyError, type KeyReport, type QueryOptions, type QueryReply } from "./queries.js";

export function publicMember({ name, address, tags, status }: ClusterMember): Member {
  return { name, address: formatIp(address.ip), port: address.port, tags: recordOf(tags), status };
}

/** Throws {@link OperatorError} if something in it is no string. */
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

/** `answer` is for queries. Undefined if `event` is of a kind that this version does not know. */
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
        // A program that waits for the answer hears of a failure all the same.
        answered.catch(() => {});
        return answered;
      };
      return { type: "query", name, payload, ltime, respond };
    }
  }
}

/** Throws {@link OperatorError} if an option is out of range or of a wrong type. */
export function questionOf(name: string, payload: Payload, options: QueryOptions): rpc.RpcQuestion {
  const { filterNodes = [], filterTags = {}, requestAck = false, timeout = 0 } = options;
  const { relayFactor = 0 } = options;
  if (!Number.isInteger(relayFactor) || relayFactor < 0 || relayFactor > maxRelays) {
    throw new OperatorError(`"relayFactor" must be 0 to ${maxRelays}, not ${relayFactor}`, {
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
    timeout: timeout === 0 ? undefined : Math.min(timeout, longestQuery),
  };
}

/** Asks when the first reply is wanted, and gives one reply after the other until the query is over. */
export async function* repliesTo(
  ask: (sink: (answer: rpc.QueryAnswer) => void) => Promise<RemoteQuery>,
): AsyncGenerator<QueryReply, void, undefined> {
  const query = new EventEmitter();
  /** Keeps at most an ack and a response of each member. */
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
    // A caller that leaves the loop does not care whether the agent heard of it.
    if (!isOver) stop().catch(() => {});
  }
}

function replyOf(answer: rpc.QueryAnswer): QueryReply {
  const { kind, from } = answer;
  return kind === "ack" ? { type: kind, from } : { type: kind, from, payload: answer.payload };
}

/** What became of a change of keys. Throws {@link KeyError} if it did not go well everywhere. */
export function keyReportOf({ messages, keys, error, ...counts }: ClusterKeyReport): KeyReport {
  const report = { messages: recordOf(messages), keys: recordOf(keys), ...counts };
  if (error !== undefined) throw new KeyError(error, report);
  return report;
}

/** For `catch`: throws the failures of a join again, in one line. Serf lists them in several. */
export function failJoin(cause: unknown): never {
  const { message } = asFault(cause);
  const failures = parseJoinFailures(message);
  throw new OperatorError(failures.length === 0 ? message.trim() : failures.join("; "), { cause });
}

/**
 * Rethrows an error of the embedded agent with the code that an RPC client would get for it. The
 * Serf layer reports errors in Serf's own words, which are the error strings of the RPC protocol.
 */
export function rethrowWithRpcCode(thrown: unknown): never {
  const error = asFault(thrown);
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
 * A frozen object with these pairs. It has no prototype: names come from the network, and a
 * member without a tag `constructor` must not seem to have one.
 */
function recordOf<Value>(pairs: Iterable<[string, Value]>): Readonly<Record<string, Value>> {
  const record = Object.create(null) as Record<string, Value>;
  for (const [name, value] of pairs) record[name] = value;
  return Object.freeze(record);
}
