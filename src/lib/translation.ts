import { formatIp } from "../base/address.js";
import type * as rpc from "../rpc/api.js";
import { type Payload, pairsOf, textOf } from "./arguments.js";
import { type ClusterEvent, isMemberEvent } from "./events.js";
import type { Member, MemberFilter, MemberStatus, Stats } from "./members.js";
import { KeyError, type KeyReport } from "./queries.js";

const statuses: ReadonlySet<string> = new Set<MemberStatus>(["alive", "leaving", "left", "failed"]);

export function memberOf({ name, addr, port, tags, status }: rpc.RpcMember): Member {
  const known = statuses.has(status) ? (status as MemberStatus) : "none";
  return { name, address: formatIp(addr), port, tags: recordOf(tags), status: known };
}

/** Throws {@link OperatorError} if something in it is no string. */
export function patternsOf({ name = "", status = "", tags = {} }: MemberFilter): rpc.MemberFilter {
  return {
    name: textOf("name", name),
    status: textOf("status", status),
    tags: pairsOf("tags", tags),
  };
}

export function statsOf(sections: rpc.Stats): Stats {
  return recordOf([...sections].map(([name, pairs]) => [name, recordOf(pairs)]));
}

/** `answer` is for queries. Undefined if `event` is of a kind that this version does not know. */
export function clusterEvent(
  event: rpc.RpcEvent,
  answer: (id: number, payload: Payload) => Promise<void>,
): ClusterEvent | undefined {
  switch (event.kind) {
    case "member": {
      if (!isMemberEvent(event.event)) return undefined;
      return { type: event.event, members: event.members.map(memberOf) };
    }
    case "user": {
      const { name, payload, ltime, coalesce } = event;
      return { type: "user", name, payload, ltime, coalesce };
    }
    case "query": {
      const { id, name, payload, ltime } = event;
      const respond = (response: Payload): Promise<void> => {
        const answered = answer(id, response);
        // A program that waits for the answer hears of a failure all the same.
        answered.catch(() => {});
        return answered;
      };
      return { type: "query", name, payload, ltime, respond };
    }
  }
}

/** What became of a change of keys. Throws {@link KeyError} if it did not go well everywhere. */
export function keyReportOf({ messages, keys, error, ...counts }: rpc.KeyReport): KeyReport {
  const report = { messages: recordOf(messages), keys: recordOf(keys), ...counts };
  if (error !== undefined) throw new KeyError(error, report);
  return report;
}

/** The failures of a join in one line; Serf lists them in several. */
export function joinFailure(error: string): string {
  const failures = Array.from(error.matchAll(/^\t\* (.*)$/gm), ([, failure]) => failure);
  return failures.length === 0 ? error.trim() : failures.join("; ");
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
