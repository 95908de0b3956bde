import * as fc from "fast-check";
import { expect, test } from "vitest";
import { replayChunks } from "../../../../src/agent/disk/snapshot-reader.ts";
import { replaySnapshot } from "../../../../src/serf/snapshot/snapshot-replay.ts";

const compacted = "alive: wéb 10.0.0.1:7946\nclock: 3\nevent-clock: 2\nquery-clock: 1\n";
const lines = [compacted, "alive: 日本 [::1]:7946\n", "not-alive: wéb\n", "leave\n", "junk\n"];

test("replays a file in the same way wherever its chunks end", async () => {
  const file = fc.array(fc.constantFrom(...lines));
  const torn = fc.constantFrom("", "clock: 4");
  await fc.assert(
    fc.property(file, torn, fc.integer({ min: 1, max: 80 }), (parts, rest, size) => {
      const bytes = Buffer.from(parts.join("") + rest);
      const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, index) =>
        bytes.subarray(index * size, (index + 1) * size),
      );
      const { isTorn, length, replayer } = replayChunks(chunks, false);
      expect(replayer.getResult()).toEqual(replaySnapshot(parts.join(""), false));
      expect({ isTorn, length }).toEqual({
        isTorn: rest !== "",
        length: bytes.length - rest.length,
      });
    }),
  );
});

test("keeps only the start of a line of 64 MiB, and reads the records after it", () => {
  const zeros = new Array(1_024).fill(new Uint8Array(65_536));
  const { replayer } = replayChunks([...zeros, Buffer.from("\nclock: 7\n")], false);
  expect(replayer.getResult().clock).toBe(7);
  expect(replayer.getResult().unknown.map(({ length }) => length)).toEqual([1_048_576]);
});

test("stops reading an endless list of members at the limit", () => {
  function* listMembers() {
    for (let chunk = 0; ; chunk += 1) {
      const names = Array.from({ length: 1_000 }, (_, index) => `${chunk}-${index}`);
      yield Buffer.from(names.map((name) => `alive: ${name} 10.0.0.1:7946\n`).join(""));
    }
  }
  expect(() => replayChunks(listMembers(), false)).toThrow("file lists more than 262144 members");
});
