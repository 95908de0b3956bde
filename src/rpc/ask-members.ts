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
 * spoken, or when the query is over. `begun` is called when the agent has taken the query; the first
 * answers may have come before.
 */
export async function askMembers(
  agent: Pick<RpcClient, "query">,
  { awaited, afterAck, payload = "", ...asked }: Inquiry,
  take: (answer: QueryAnswer) => void,
  begun: () => void = () => {},
): Promise<void> {
  const last = asked.name.startsWith(internalPrefix) ? "ack" : "response";
  const missing = new Set(awaited);
  const timers = new Set<NodeJS.Timeout>();
  let complete = (): void => {};
  const allSpoke = new Promise<void>((resolve) => {
    complete = resolve;
  });
  const strike = (name: string): void => {
    if (missing.delete(name) && missing.size === 0) complete();
  };
  if (awaited?.length === 0) complete();
  const question: RpcQuestion = {
    filterNodes: [],
    filterTags: new Map(),
    requestAck: last === "ack" || afterAck !== undefined,
    relayFactor: 0,
    timeout: undefined,
    ...asked,
    payload: typeof payload === "string" ? new TextEncoder().encode(payload) : payload,
  };
  const running = await agent.query(question, (answer) => {
    take(answer);
    if (answer.kind === last) strike(answer.from);
    else if (afterAck !== undefined && missing.has(answer.from)) {
      timers.add(setTimeout(strike, afterAck, answer.from));
    }
  });
  begun();
  await Promise.race([running.done, allSpoke]);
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
  let conclude = (): void => {};
  const done = new Promise<void>((resolve) => {
    conclude = resolve;
  });
  const end = api.query(question, (record) => {
    if (record.kind === "done") conclude();
    else sink(record);
  });
  return { stop: async () => end(), done };
}
