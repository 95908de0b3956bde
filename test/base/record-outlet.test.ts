import { expect, test } from "vitest";
import { NonBlockingWriter, type TextStream } from "../../src/base/record-outlet.js";

/** A fake stream that can stall or fail on demand. */
class Reader implements TextStream {
  taken = "";
  /** If set, writes fail with this error. */
  fault: Error | undefined;
  hangs = false;
  readonly #waiting: { text: string; done: (error?: Error) => void }[] = [];

  get writableLength(): number {
    return this.#waiting.reduce((length, { text }) => length + text.length, 0);
  }

  write(text: string, done: (error?: Error) => void): void {
    this.#waiting.push({ text, done });
    if (!this.hangs) this.read();
  }

  read(): void {
    for (const { text, done } of this.#waiting.splice(0)) {
      if (this.fault === undefined) this.taken += text;
      done(this.fault);
    }
  }
}

const outletOf = (limit?: number) =>
  new NonBlockingWriter(
    (lost, error) => `${lost} lost${error ? `: ${error.message}` : ""}\n`,
    limit,
  );

test("drops lines beyond the limit while the stream is stalled and reports them once", () => {
  const reader = new Reader();
  const outlet = outletOf(10);
  reader.hangs = true;
  for (let line = 0; line < 1_000; line += 1) outlet.write(reader, `${line}\n`);
  expect(reader.writableLength).toBeLessThan(20);
  reader.hangs = false;
  reader.read();
  outlet.write(reader, "next\n");
  outlet.write(reader, "last\n");
  expect(reader.taken).toBe("0\n1\n2\n3\n4\n5\n994 lost\nnext\nlast\n");
});

test("drops lines while the disk is full and reports the count with the error", () => {
  const reader = new Reader();
  const outlet = outletOf();
  reader.fault = new Error("no space");
  for (const line of ["one\n", "two\n", "three\n"]) outlet.write(reader, line);
  expect(outlet.dropped).toBe(3);
  reader.fault = undefined;
  outlet.write(reader, "four\n");
  expect(reader.taken).toBe("3 lost: no space\nfour\n");
  expect(outlet.dropped).toBe(0);
});

test("drops lines while there is no stream and reports them later", () => {
  const reader = new Reader();
  const outlet = outletOf();
  outlet.write(undefined, "one\n");
  outlet.write(reader, "two\n");
  expect(reader.taken).toBe("1 lost\ntwo\n");
});
