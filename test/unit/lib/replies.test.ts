import { expect, test } from "vitest";
import { iterateQueryReplies } from "../../../src/lib/conversions.ts";
import { OperatorError, type QueryReply } from "../../../src/lib/index.ts";
import type { RpcQueryReply } from "../../../src/rpc/api.ts";

/** A fake query whose replies and completion the test controls. */
class FakeQuery {
  startCount = 0;
  stopCount = 0;
  emit: (emit: RpcQueryReply) => void = () => {};
  end: () => void = () => {};
  fail: (error: Error) => void = () => {};
  readonly replies = iterateQueryReplies(async (sink) => {
    this.startCount += 1;
    this.emit = sink;
    const done = new Promise<void>((resolve, reject) => {
      this.end = resolve;
      this.fail = reject;
    });
    const stop = async (): Promise<void> => {
      this.stopCount += 1;
    };
    return { stop, done };
  });
}

const ack: RpcQueryReply = { kind: "ack", from: "a" };
const response: RpcQueryReply = { kind: "response", from: "a", payload: Uint8Array.of(1) };
const reply: QueryReply = { type: "response", from: "a", payload: Uint8Array.of(1) };

test("does not send the query until the first reply is requested", async () => {
  const query = new FakeQuery();
  expect(query.startCount).toBe(0);
  const first = query.replies.next();
  expect(query.startCount).toBe(1);
  query.emit(ack);
  expect(await first).toEqual({ done: false, value: { type: "ack", from: "a" } });
});

test("yields buffered replies after the query has ended, without cancelling it", async () => {
  const query = new FakeQuery();
  const first = query.replies.next();
  for (const answer of [ack, response]) query.emit(answer);
  query.end();
  await first;
  expect(await query.replies.next()).toEqual({ done: false, value: reply });
  expect(await query.replies.next()).toEqual({ done: true, value: undefined });
  expect(query.stopCount).toBe(0);
});

test("cancels the query when the caller ends iteration early", async () => {
  const query = new FakeQuery();
  const first = query.replies.next();
  query.emit(response);
  expect(await first).toEqual({ done: false, value: reply });
  await query.replies.return();
  expect(query.stopCount).toBe(1);
});

test("yields buffered replies and then rejects when the connection closes", async () => {
  const query = new FakeQuery();
  const first = query.replies.next();
  query.emit(response);
  query.fail(new OperatorError("connection closed"));
  expect(await first).toEqual({ done: false, value: reply });
  await expect(query.replies.next()).rejects.toThrow(new OperatorError("connection closed"));
  expect(query.stopCount).toBe(0);
});
