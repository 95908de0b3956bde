import { expect, test } from "vitest";
import type { QueryAnswer, QueryRecord, RpcQuestion } from "../../src/rpc/api.js";
import { askMembers, collectAnswers, queryWithin } from "../../src/rpc/ask-members.js";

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
  const asked: RpcQuestion[] = [];
  let stopped = 0;
  return {
    asked,
    stops: () => stopped,
    query: async (question: RpcQuestion, sink: (answer: QueryAnswer) => void) => {
      asked.push(question);
      return queryWithin(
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

test("ends when all that are awaited have answered, and tells the agent", async () => {
  const told = agent(says("a"), ack("b"), says("b"), says("c"));
  const answers = await collectAnswers(told, { name: "load", awaited: ["a", "b"] });
  expect([...answers.keys()]).toEqual(["a", "b", "c"]);
  expect(told.stops()).toBe(1);
  expect(told.asked).toMatchObject([{ name: "load", requestAck: false, filterNodes: [] }]);
});

test("waits a moment only for members that confirm and do not answer, as those of Serf do", async () => {
  const told = agent(says("ours"), ack("serf"));
  const answers = await collectAnswers(told, {
    name: "load",
    awaited: ["ours", "serf"],
    afterAck: 1,
  });
  expect([...answers.keys()]).toEqual(["ours"]);
  expect(told.asked).toMatchObject([{ requestAck: true }]);
});

test("takes the acks of Serf's own queries for answers: no others come", async () => {
  const heard: string[] = [];
  const ping = { name: "_serf_ping", awaited: ["a", "b"] };
  await askMembers(agent(ack("a"), ack("b")), ping, ({ from }) => heard.push(from));
  expect(heard).toEqual(["a", "b"]);
});

test("takes the query's time if nobody is awaited", async () => {
  const answers = await collectAnswers(agent(says("a"), says("b"), { kind: "done" }), {
    name: "load",
  });
  expect(answers.size).toBe(2);
});
