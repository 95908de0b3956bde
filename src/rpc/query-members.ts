import type { Bytes, Millis } from "../base/units.ts";
import type { RpcApi, RpcQueryParams, RpcQueryReply } from "./api.ts";
import type { RemoteQuery, RpcClient } from "./client.ts";

/** A query plus the members to wait for. Omitted filters match all members. */
export interface QueryRequest extends Partial<Omit<RpcQueryParams, "name" | "payload">> {
  readonly name: string;
  readonly payload?: Bytes | string;
  /**
   * Names of the members to wait for. The query stops as soon as all of them have replied. If
   * omitted, it runs until its timeout.
   */
  readonly awaited?: readonly string[] | undefined;
  /**
   * Maximum time to wait for a member's response after its ack. It is needed because Serf agents
   * ack gossipd's own queries without responding to them.
   */
  readonly afterAck?: Millis;
}

/**
 * Name prefix of Serf's internal queries. For these, `queryMembers` treats a member's ack as its
 * final reply.
 */
const internalPrefix = "_serf_";

/**
 * Sends a query through `agent` and calls `onReply` for each ack and response. Resolves when all
 * awaited members have replied or the query ends. `onStart` is called once when the agent has
 * accepted the query, always before the first `onReply`.
 */
export async function queryMembers(
  agent: Pick<RpcClient, "query">,
  { awaited, afterAck, payload = "", ...overrides }: QueryRequest,
  onReply: (reply: RpcQueryReply) => void,
  onStart: () => void = () => {},
): Promise<void> {
  const finalReplyKind = overrides.name.startsWith(internalPrefix) ? "ack" : "response";
  const pending = new Set(awaited);
  const timers = new Set<NodeJS.Timeout>();
  const allReplied = Promise.withResolvers<void>();
  const markReplied = (name: string): void => {
    if (pending.delete(name) && pending.size === 0) allReplied.resolve();
  };
  if (awaited?.length === 0) allReplied.resolve();
  const params: RpcQueryParams = {
    filterNodes: [],
    filterTags: new Map(),
    requestAck: finalReplyKind === "ack" || afterAck !== undefined,
    relayFactor: 0,
    timeout: undefined,
    ...overrides,
    payload: typeof payload === "string" ? new TextEncoder().encode(payload) : payload,
  };
  let hasStarted = false;
  const notifyStart = (): void => {
    if (!hasStarted) onStart();
    hasStarted = true;
  };
  const running = await agent.query(params, (reply) => {
    // The first replies can arrive before the agent's confirmation of the query is processed.
    notifyStart();
    onReply(reply);
    if (reply.kind === finalReplyKind) markReplied(reply.from);
    else if (afterAck !== undefined && pending.has(reply.from)) {
      timers.add(setTimeout(markReplied, afterAck, reply.from));
    }
  });
  notifyStart();
  await Promise.race([running.done, allReplied.promise]);
  pending.clear();
  for (const timer of timers) clearTimeout(timer);
  // Stopping lets the agent free the query early. Errors are ignored because the connection may
  // already be closed.
  running.stop().catch(() => {});
}

/** Runs {@link queryMembers} and returns the response payloads by member name. */
export async function collectQueryResponses(
  agent: Pick<RpcClient, "query">,
  request: QueryRequest,
): Promise<ReadonlyMap<string, Bytes>> {
  const responses = new Map<string, Bytes>();
  await queryMembers(agent, request, (reply) => {
    if (reply.kind === "response") responses.set(reply.from, reply.payload);
  });
  return responses;
}

/** The equivalent of {@link RpcClient.query} for an agent in the same process. */
export function queryInProcess(
  api: Pick<RpcApi, "query">,
  params: RpcQueryParams,
  onReply: (reply: RpcQueryReply) => void,
): RemoteQuery {
  const done = Promise.withResolvers<void>();
  const unsubscribe = api.query(params, (record) => {
    if (record.kind === "done") done.resolve();
    else onReply(record);
  });
  return { stop: async () => unsubscribe(), done: done.promise };
}
