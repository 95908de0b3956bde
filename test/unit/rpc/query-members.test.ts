import { expect, test } from "vitest";
import type { RpcQueryParams, RpcQueryRecord, RpcQueryReply } from "../../../src/rpc/api.ts";
import {
  collectQueryResponses,
  queryInProcess,
  queryMembers,
} from "../../../src/rpc/query-members.ts";

const ack = (from: string): RpcQueryRecord => ({ kind: "ack", from });
const response = (from: string): RpcQueryRecord => ({
  kind: "response",
  from,
  payload: Buffer.from("yes"),
});

/**
 * Creates a fake agent that emits `records` immediately for every query and counts calls to `stop`.
 */
function createFakeAgent(...records: readonly RpcQueryRecord[]) {
  const queries: RpcQueryParams[] = [];
  let stopped = 0;
  return {
    asked: queries,
    stops: () => stopped,
    query: async (params: RpcQueryParams, onReply: (answer: RpcQueryReply) => void) => {
      queries.push(params);
      return queryInProcess(
        {
          query: (_params, emit) => {
            for (const record of records) emit(record);
            return () => {
              stopped += 1;
            };
          },
        },
        params,
        onReply,
      );
    },
  };
}

test("resolves and stops the query once all awaited members have responded", async () => {
  const agent = createFakeAgent(response("a"), ack("b"), response("b"), response("c"));
  const responses = await collectQueryResponses(agent, { name: "load", awaited: ["a", "b"] });
  expect([...responses.keys()]).toEqual(["a", "b", "c"]);
  expect(agent.stops()).toBe(1);
  expect(agent.asked).toMatchObject([{ name: "load", requestAck: false, filterNodes: [] }]);
});

test("times out a member that acks a query but never responds", async () => {
  const agent = createFakeAgent(response("gossipd"), ack("serf"));
  const responses = await collectQueryResponses(agent, {
    name: "load",
    awaited: ["gossipd", "serf"],
    afterAck: 1,
  });
  expect([...responses.keys()]).toEqual(["gossipd"]);
  expect(agent.asked).toMatchObject([{ requestAck: true }]);
});

test("treats acks as final replies for Serf's internal queries", async () => {
  const senders: string[] = [];
  const ping = { name: "_serf_ping", awaited: ["a", "b"] };
  await queryMembers(createFakeAgent(ack("a"), ack("b")), ping, ({ from }) => senders.push(from));
  expect(senders).toEqual(["a", "b"]);
});

test("waits for the full query timeout if no expected responders are given", async () => {
  const responses = await collectQueryResponses(
    createFakeAgent(response("a"), response("b"), { kind: "done" }),
    {
      name: "load",
    },
  );
  expect(responses.size).toBe(2);
});
