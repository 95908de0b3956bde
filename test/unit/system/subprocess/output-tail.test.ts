import * as fc from "fast-check";
import { expect, test } from "vitest";
import { OutputTailBuffer } from "../../../../src/system/subprocess/output-tail.ts";

test("keeps the last bytes of the output regardless of how it is split into chunks", async () => {
  await fc.assert(
    fc.property(fc.array(fc.uint8Array({ maxLength: 20 })), (chunks) => {
      const tail = new OutputTailBuffer(8);
      for (const chunk of chunks) tail.write(chunk);
      const all = Buffer.concat(chunks);
      expect(Buffer.from(tail.bytes())).toEqual(all.subarray(Math.max(0, all.length - 8)));
      expect(tail.total).toBe(all.length);
    }),
    { seed: 1 },
  );
});
