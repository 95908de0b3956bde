import { expect, test } from "vitest";
import { PeerDiagnosticsClient } from "../../../src/doctor/peer-client.ts";
import { createMember } from "../../support/members.ts";

test.for([
  { acks: ["ab"], unresponsive: [] },
  { acks: ["a", "b"], unresponsive: [] },
  { acks: ["a", "a"], unresponsive: ["b"] },
])("reports $unresponsive if successive ping queries are acked by $acks", async (row) => {
  let queryCount = 0;
  const query = async (_params, onReply) => {
    for (const from of row.acks[queryCount++]) onReply({ kind: "ack", from });
    return { done: Promise.resolve(), stop: async () => {} };
  };
  const client = new PeerDiagnosticsClient({ query }, "self", undefined);
  const found = await client.findUnresponsive([createMember("a"), createMember("b")]);
  expect([found.map(({ name }) => name), queryCount]).toEqual([row.unresponsive, row.acks.length]);
});
