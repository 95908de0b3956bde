import { deferred } from "../base/deferred.js";
import type { Bytes, Millis } from "../base/units.js";
import type { QueryAnswer, RpcApi, RpcQuestion } from "./api.js";
import type { RemoteQuery, RpcClient } from "./client.js";

/** A query plus the members to wait for. Omitted filters match all members. */
export interface Inquiry extends Partial<Omit<RpcQuestion, "name" | "payload">> {
  readonly name: string;
  readonly payload?: Bytes | string;
  /**
   * Stops waiting as soon as all of these members have replied. If omitted, waits for the query
   * timeout.
   */
  readonly awaited?: readonly string[] | undefined;
  /**
   * Maximum time to wait for a member's response after its ack. Serf agents ack but never respond.
   */
  readonly afterAck?: Millis;
}

/** Name prefix of Serf's internal queries, for which members send only acks. */
const internalPrefix = "_serf_";

/**
 * Sends a query through `agent` and calls `onReply` for each ack and response. Resolves when all
 * awaited members have replied or the query ends. `onStart` is called once when the agent has
 * accepted the query, always before the first `onReply`.
 */
export async function askMembers(
  agent: Pick<RpcClient, "query">,
  { awaited, afterAck, payload = "", ...asked }: Inquiry,
  take: (answer: QueryAnswer) => void,
  begin: () => void = () => {},
): Promise<void> {
  const last = asked.name.startsWith(internalPrefix) ? "ack" : "response";
  const missing = new Set(awaited);
  const timers = new Set<NodeJS.Timeout>();
  const allSpoke = deferred();
  const strike = (name: string): void => {
    if (missing.delete(name) && missing.size === 0) allSpoke.resolve();
  };
  if (awaited?.length === 0) allSpoke.resolve();
  const question: RpcQuestion = {
    filterNodes: [],
    filterTags: new Map(),
    requestAck: last === "ack" || afterAck !== undefined,
    relayFactor: 0,
    timeout: undefined,
    ...asked,
    payload: typeof payload === "string" ? new TextEncoder().encode(payload) : payload,
  };
  let hasBegun = false;
  const beginOnce = (): void => {
    if (!hasBegun) begin();
    hasBegun = true;
  };
  const running = await agent.query(question, (answer) => {
    // The first replies can arrive before the agent's confirmation of the query is processed.
    beginOnce();
    take(answer);
    if (answer.kind === last) strike(answer.from);
    else if (afterAck !== undefined && missing.has(answer.from)) {
      timers.add(setTimeout(strike, afterAck, answer.from));
    }
  });
  beginOnce();
  await Promise.race([running.done, allSpoke.promise]);
  missing.clear();
  for (const timer of timers) clearTimeout(timer);
  // Stopping lets the agent free the query early. Errors are ignored because the connection may
  // already be closed.
  running.stop().catch(() => {});
}

/** Runs {@link queryMembers} and returns the response payloads by member name. */
export async function collectAnswers(
  agent: Pick<RpcClient, "query">,
  inquiry: Inquiry,
): Promise<ReadonlyMap<string, Bytes>> {
  const answers = new Map<string, Bytes>();
  await askMembers(agent, inquiry, (answer) => {
    if (answer.kind === "response") answers.set(answer.from, answer.payload);
  });
  return answers;
}

/** The equivalent of {@link RpcClient.query} for an agent in the same process. */
export function queryWithin(
  api: Pick<RpcApi, "query">,
  question: RpcQuestion,
  sink: (answer: QueryAnswer) => void,
): RemoteQuery {
  const done = deferred();
  const end = api.query(question, (record) => {
    if (record.kind === "done") done.resolve();
    else sink(record);
  });
  return { stop: async () => end(), done: done.promise };
}
