import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { BackgroundWriter } from "../../../../src/system/output/background-writer.ts";

// log-file.test.ts and snapshot-file.test.ts have the property tests, with short writes and errors.

function createWriter() {
  const events = [];
  const inFlight = [];
  const writer = new BackgroundWriter(100, ({ lines }) => {
    events.push(`write ${lines.join("")}`);
    return new Promise((resolve) => inFlight.push(resolve));
  });
  const append = (line) => writer.append(Buffer.from(line));
  /** Ends the write in flight, and returns what has happened since the last call. */
  const finishWrite = async () => {
    inFlight.shift()();
    await setImmediate();
    return events.splice(0).sort();
  };
  return { append, events, finishWrite, writer };
}

test("resolves a flush after the batch that contains its lines", async () => {
  const { append, events, finishWrite, writer } = createWriter();
  for (const line of ["a", "b", "c"]) {
    append(line);
    void writer.flush().then(() => events.push(`flushed ${line}`));
  }
  expect(events.splice(0)).toEqual(["write a"]);
  expect(await finishWrite()).toEqual(["flushed a", "write bc"]);
  expect(await finishWrite()).toEqual(["flushed b", "flushed c"]);
  expect(writer.pendingFlush).toBeUndefined();
});

test("on close, writes the queued lines after the write in flight, and ignores later ones", async () => {
  const { append, events, finishWrite, writer } = createWriter();
  append("a");
  void writer.flush();
  append("b");
  void writer.close().then(() => events.push("closed"));
  append("c");
  expect(events.splice(0)).toEqual(["write a"]);
  expect(await finishWrite()).toEqual(["write b"]);
  expect(await finishWrite()).toEqual(["closed"]);
  await writer.close();
  expect(events).toEqual([]);
});
