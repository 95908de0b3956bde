import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LogFile } from "../../../../src/system/output/log-file.ts";

const maxQueuedBytes = 40;

/** A file on which every write stalls until the test decides its outcome. */
class ManualFile {
  text = "";
  largestWrite = 0;
  readonly inFlight = [];

  write(bytes) {
    this.largestWrite = Math.max(this.largestWrite, bytes.length);
    return new Promise((resolve, reject) => this.inFlight.push({ bytes, resolve, reject }));
  }

  /** Ends the write in flight after at most `limit` bytes, or with an error if `limit` is 0. */
  async finish(limit) {
    const write = this.inFlight.shift();
    if (write === undefined) return "idle";
    const written = write.bytes.subarray(0, limit);
    this.text += written;
    if (limit === 0) write.reject(Object.assign(new Error("full"), { code: "ENOSPC" }));
    else write.resolve(written.length);
    await setImmediate();
    if (limit === 0) return "error";
    return written.length < write.bytes.length ? "short" : "whole";
  }

  async drain() {
    while (this.inFlight.length > 0) await this.finish(1_000);
  }
}

const step = fc.oneof(
  fc.record({ lines: fc.integer({ min: 1, max: 6 }) }),
  fc.record({ limit: fc.oneof(fc.constantFrom(0, 1_000), fc.integer({ min: 1, max: 30 })) }),
);

test("writes each line once and in order, or counts it in its place, despite short writes, errors and stalls", async () => {
  const seen = new Set();
  const property = fc.property(fc.array(step, { maxLength: 40, size: "max" }), async (steps) => {
    const file = new ManualFile();
    const log = new LogFile(file, (count, reason) => `[${count} ${reason}]\n`, maxQueuedBytes);
    let total = 0;
    for (const { limit, lines = 0 } of steps) {
      for (let count = 0; count < lines; count += 1) log.write(`<${total++}>\n`);
      if (limit !== undefined) {
        const outcome = await file.finish(limit);
        // A line that lacks only its newline counts as lost, so it must not look complete below.
        if (outcome === "error") file.text += "!";
        seen.add(outcome);
      }
      expect(file.inFlight.length).toBeLessThanOrEqual(1);
    }
    await file.drain();
    log.write(`<${total++}>\n`);
    await file.drain();

    let next = 0;
    for (const [, line, lost, reason] of file.text.matchAll(/^(?:<(\d+)>|\[(\d+) (.*)\])$/gm)) {
      if (line !== undefined) expect(Number(line)).toBe(next);
      else seen.add(reason);
      next += Number(lost ?? 1);
    }
    expect(next).toBe(total);
    expect(file.largestWrite).toBeLessThan(maxQueuedBytes + "<100>\n".length);
  });
  await fc.assert(property, { numRuns: 300 });
  expect([...seen]).toEqual(
    expect.arrayContaining(["short", "error", "the disk was too slow", "no space left on device"]),
  );
});

test("reports dropped lines after a stall without waiting for another line", async () => {
  const file = new ManualFile();
  const log = new LogFile(file, (count) => `${count} lost\n`, 1);
  for (const line of ["a\n", "b\n", "c\n", "d\n"]) log.write(line);
  await file.drain();
  expect(file.text).toBe("a\nb\n2 lost\n");
});
