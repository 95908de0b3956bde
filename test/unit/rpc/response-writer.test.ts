import { Writable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { ResponseWriter } from "../../../src/rpc/response-writer.ts";

/** Returns a writer whose socket accepts everything at once, and the data of each system call. */
function createWriter(highWaterMark = 1_024) {
  const calls: string[] = [];
  const socket = new Writable({
    highWaterMark,
    writev(chunks, done) {
      calls.push(chunks.map(({ chunk }) => chunk).join(""));
      done();
    },
  });
  return { calls, socket, writer: new ResponseWriter(socket) };
}

test("writes the responses to pipelined requests with one system call", async () => {
  const { calls, writer } = createWriter();
  for (const response of "abc") {
    writer.send(Buffer.from(response));
    await writer.ready();
  }
  await setImmediate();
  expect(calls).toEqual(["abc"]);
});

test("flushes a full batch instead of treating the client as slow", async () => {
  const { calls, socket, writer } = createWriter(4);
  for (const response of "abcdefg") writer.send(Buffer.from(response));
  expect(socket.writableNeedDrain).toBe(false);
  await setImmediate();
  expect(calls).toEqual(["abc", "def", "g"]);
});

test("sends the last response if the connection is ended in the same tick", () => {
  const { calls, socket, writer } = createWriter();
  writer.send(Buffer.from("a"));
  socket.end();
  expect(calls).toEqual(["a"]);
});
