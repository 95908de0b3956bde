import { expect, test } from "vitest";
import {
  type NonBlockingSink,
  NonBlockingWriter,
} from "../../../../src/system/output/non-blocking-writer.ts";

/** A fake stream that can stall or fail on demand. */
class FakeStream implements NonBlockingSink {
  output = "";
  /** If set, writes fail with this error. */
  error: Error | undefined;
  stalled = false;
  readonly #buffered: { text: string; done: (error?: Error) => void }[] = [];

  get writableLength(): number {
    return this.#buffered.reduce((length, { text }) => length + text.length, 0);
  }

  write(text: string, done: (error?: Error) => void): void {
    this.#buffered.push({ text, done });
    if (!this.stalled) this.flush();
  }

  flush(): void {
    for (const { text, done } of this.#buffered.splice(0)) {
      if (this.error === undefined) this.output += text;
      done(this.error);
    }
  }
}

const createWriter = (limit?: number) =>
  new NonBlockingWriter(
    (dropped, error) => `${dropped} lost${error ? `: ${error.message}` : ""}\n`,
    limit,
  );

test("drops lines beyond the buffer limit while the stream is stalled and then reports the dropped count once", () => {
  const stream = new FakeStream();
  const writer = createWriter(10);
  stream.stalled = true;
  for (let line = 0; line < 1_000; line += 1) writer.write(stream, `${line}\n`);
  expect(stream.writableLength).toBeLessThan(20);
  stream.stalled = false;
  stream.flush();
  writer.write(stream, "next\n");
  writer.write(stream, "last\n");
  expect(stream.output).toBe("0\n1\n2\n3\n4\n5\n994 lost\nnext\nlast\n");
});

test("drops lines while the disk is full and reports the count with the error", () => {
  const stream = new FakeStream();
  const writer = createWriter();
  stream.error = new Error("no space");
  for (const line of ["one\n", "two\n", "three\n"]) writer.write(stream, line);
  expect(writer.dropped).toBe(3);
  stream.error = undefined;
  writer.write(stream, "four\n");
  expect(stream.output).toBe("3 lost: no space\nfour\n");
  expect(writer.dropped).toBe(0);
});

test("drops lines while there is no stream and reports the dropped count on the next successful write", () => {
  const stream = new FakeStream();
  const writer = createWriter();
  writer.write(undefined, "one\n");
  writer.write(stream, "two\n");
  expect(stream.output).toBe("1 lost\ntwo\n");
});
