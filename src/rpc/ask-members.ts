import { deferred } from "../base/deferred.js";
import type { Bytes, Millis } from "../base/units.js";
import type { QueryAnswer, RpcApi, RpcQuestion } from "./api.js";
import type { RemoteQuery, RpcClient } from "./client.js";

/** A question to members, and whom to wait for. What is left out is asked of all, without conditions. */
export interface Inquiry extends Partial<Omit<RpcQuestion, "name" | "payload">> {
  readonly name: string;
  readonly payload?: Bytes | string;
  /** The wait ends when all of these have spoken; without it, the query takes its time. */
  readonly awaited?: readonly string[] | undefined;
  /** How long we wait for the response of a member that has confirmed: agents of Serf's only confirm. */
  readonly afterAck?: Millis;
}

/** Before the names of Serf's own queries, to which members say nothing but that they were asked. */
const internalPrefix = "_serf_";

/**
 * Asks members through `agent` and gives each answer to `take`. Resolves when all that are awaited have
 * spoken, or when the query is over. `begin` is called once when the agent has taken the query, and
 * always before the first `take`.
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
    // The first answers can arrive before we have seen the agent's confirmation.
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
  // An agent that is told so has less to keep; the connection may be closed by then.
  running.stop().catch(() => {});
}

/** As {@link askMembers}; what each member answered, by its name. */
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

/** Asks through the agent of this process as {@link RpcClient.query} does through another. */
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
