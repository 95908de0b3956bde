import { expect, test } from "vitest";
import { canSerfListKeys } from "../../../src/serf/key-list-size.ts";
import { encodeSerfMessage } from "../../../src/wire/serf-codec.ts";

const createKeys = (count: number) => Array.from({ length: count }, () => new Uint8Array(32));

test.for([
  { count: 1, limit: 1_024, expected: true },
  { count: 13, limit: 1_024, expected: true },
  { count: 14, limit: 1_024, expected: false },
  { count: 14, limit: 4_096, expected: false },
  { count: 5, limit: 512, expected: false },
])("returns $expected for $count keys and a limit of $limit", ({ count, expected, limit }) => {
  expect(canSerfListKeys(createKeys(count), limit)).toBe(expected);
});

test("the longest accepted list fits in a response with two more keys and a long name", () => {
  const keys = createKeys(13 + 2).map((key) => key.toBase64());
  const list = { result: true, message: "", keys, primaryKey: keys[0] };
  const response = encodeSerfMessage({
    kind: "query-response",
    ltime: 2 ** 40,
    id: 2 ** 31,
    from: "n".repeat(128),
    flags: 0,
    payload: encodeSerfMessage({ kind: "key-response", ...list }),
  });
  expect(response.length).toBeLessThanOrEqual(1_024);
});
