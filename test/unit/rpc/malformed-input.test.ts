import * as fc from "fast-check";
import { expect, test } from "vitest";
import { packMsgpackValues } from "../../../src/rpc/framing.ts";
import { ok } from "../../support/rpc/raw-client.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

const handshake = packMsgpackValues({ Command: "handshake", Seq: 1 }, { Version: 1 });

/** A sequence of valid requests for the tests to corrupt. */
const validRequests = Buffer.concat([
  handshake,
  packMsgpackValues({ Command: "join", Seq: 2 }, { Existing: ["10.0.0.1"], Replay: true }),
  packMsgpackValues(
    { Command: "event", Seq: 3 },
    { Coalesce: true, Name: "n", Payload: Buffer.alloc(40) },
  ),
  packMsgpackValues({ Command: "stream", Seq: 4 }, { Type: "*" }),
  packMsgpackValues({ Command: "tags", Seq: 5 }, { DeleteTags: null, Tags: { a: "b" } }),
  packMsgpackValues({ Command: "stats", Seq: 6 }),
]);

/**
 * Sends `bytes` and half-closes, then checks that the server closes the connection and still serves
 * other clients.
 */
async function expectServerSurvives(fixture: TestRpcServer, bytes: Uint8Array): Promise<void> {
  const client = await fixture.client({ allowHalfOpen: true });
  client.write(bytes).end();
  await client.readUntilClose();
  const healthyClient = await (await fixture.client()).handshake();
  healthyClient.request("stats", 2);
  expect(await healthyClient.read(2)).toEqual([ok(2), {}]);
  healthyClient.destroy();
  expect(fixture.logged.filter((line) => line.startsWith("error"))).toEqual([]);
}

test("closes only the offending connection when a client sends random bytes", async () => {
  const fixture = await TestRpcServer.start();
  const junk = fc.uint8Array({ minLength: 1, maxLength: 600 });
  await fc.assert(
    fc.property(junk, fc.boolean(), async (bytes, afterHandshake) => {
      await expectServerSurvives(
        fixture,
        afterHandshake ? Buffer.concat([handshake, bytes]) : bytes,
      );
    }),
    { numRuns: 60 },
  );
});

test("closes only the offending connection when a client sends a corrupted or truncated request", async () => {
  const fixture = await TestRpcServer.start();
  const flip = fc.tuple(fc.nat(validRequests.length - 1), fc.integer({ min: 1, max: 255 }));
  await fc.assert(
    fc.property(
      fc.array(flip, { maxLength: 4 }),
      fc.nat(validRequests.length),
      async (flips, length) => {
        const bytes = Buffer.from(validRequests);
        for (const [at, mask] of flips) bytes[at] = (bytes[at] as number) ^ mask;
        await expectServerSurvives(fixture, bytes.subarray(0, length));
      },
    ),
    { numRuns: 100 },
  );
});

test.for([
  ["a string", "db7fffffff"],
  ["a list", "dd7fffffff"],
  ["a map", "df7fffffff"],
  ["a binary value", "c67fffffff"],
] as const)("rejects %s of 2 GiB as soon as its length is read", async ([_label, hex]) => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  client.write(Buffer.from(hex, "hex"));
  expect(await client.readUntilClose()).toEqual([]);
  expect(fixture.warnings).toEqual([
    expect.stringContaining("value exceeds the limit of 262144 bytes"),
  ]);
});

test("bounds memory per client when many clients send oversized requests", async () => {
  const fixture = await TestRpcServer.start({ limits: { requestBytes: 10_000 } });
  const clients = await Promise.all(Array.from({ length: 20 }, () => fixture.client()));
  for (const client of clients) {
    client.write(handshake);
    client.write(Buffer.concat([Buffer.from("c600002706", "hex"), Buffer.alloc(9_000)]));
  }
  const before = process.memoryUsage().arrayBuffers;
  for (const client of clients) client.write(Buffer.alloc(2_000));
  for (const client of clients) expect(await client.readUntilClose()).toEqual([ok(1)]);
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(20 * 200_000);
});
