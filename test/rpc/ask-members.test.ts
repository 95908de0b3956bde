import { expect, test } from "vitest";
import type { QueryRecord, RpcQueryParams, RpcQueryReply } from "../../src/rpc/api.js";
import { collectResponses, queryInProcess, queryMembers } from "../../src/rpc/ask-members.js";

const ack = (from: string): QueryRecord => ({ kind: "ack", from });
const says = (from: string): QueryRecord => ({
  kind: "response",
  from,
  payload: Buffer.from("yes"),
});

/**
 * Creates a fake agent that emits `records` immediately for every query and counts calls to `stop`.
 */
function agent(...records: readonly QueryRecord[]) {
  const asked: RpcQueryParams[] = [];
  let stopped = 0;
  return {
    asked,
    stops: () => stopped,
    query: async (question: RpcQueryParams, sink: (answer: RpcQueryReply) => void) => {
      asked.push(question);
      return queryInProcess(
        {
          query: (_question, take) => {
            for (const record of records) take(record);
            return () => {
              stopped += 1;
            };
          },
        },
        question,
        sink,
      );
    },
  };
}

test("resolves and stops the query once all awaited members have responded", async () => {
  const told = agent(says("a"), ack("b"), says("b"), says("c"));
  const answers = await collectResponses(told, { name: "load", awaited: ["a", "b"] });
  expect([...answers.keys()]).toEqual(["a", "b", "c"]);
  expect(told.stops()).toBe(1);
  expect(told.asked).toMatchObject([{ name: "load", requestAck: false, filterNodes: [] }]);
});

test("stops waiting after the afterAck timeout for a member that acks but never responds", async () => {
  const told = agent(says("ours"), ack("serf"));
  const answers = await collectResponses(told, {
    name: "load",
    awaited: ["ours", "serf"],
    afterAck: 1,
  });
  expect([...answers.keys()]).toEqual(["ours"]);
  expect(told.asked).toMatchObject([{ requestAck: true }]);
});

test("treats acks as final replies for Serf's internal queries", async () => {
  const heard: string[] = [];
  const ping = { name: "_serf_ping", awaited: ["a", "b"] };
  await queryMembers(agent(ack("a"), ack("b")), ping, ({ from }) => heard.push(from));
  expect(heard).toEqual(["a", "b"]);
});

test("waits until the query ends when no members are awaited", async () => {
  const answers = await collectResponses(agent(says("a"), says("b"), { kind: "done" }), {
    name: "load",
  });
  expect(answers.size).toBe(2);
});
