import { expect, test } from "vitest";
import type { StreamId } from "../../../../../src/swim/host.ts";
import type { PingMessage } from "../../../../../src/wire/swim-messages.ts";
import { deliver, startIdleNode, takeMessages } from "../../../../support/cluster/swim-fixtures.ts";
import { address } from "../../../../support/cluster/swim-host.ts";

function startProbe() {
  const node = startIdleNode(1);
  const results: boolean[] = [];
  node.swim.nameProbe.probe(node.now, "x", address("10.0.0.9:7946"), (_, answered) =>
    results.push(answered),
  );
  const { message, stream } = node.takeDial() ?? {};
  return { node, ping: message as PingMessage, results, stream: stream as StreamId };
}

test("asks relays after half the timeout, without requesting nacks", () => {
  const { node } = startProbe();
  node.run(99);
  expect(node.takePackets()).toEqual([]);
  node.run(1);
  expect(takeMessages(node, "indirect-ping")).toMatchObject([{ node: "x", nack: false }]);
});

test.for([
  { offset: 0, answered: true },
  { offset: 1, answered: false },
])(
  "returns $answered for a TCP ack whose sequence number is off by $offset",
  ({ answered, offset }) => {
    const { node, ping, results, stream } = startProbe();
    node.run(50);
    node.reply(stream, { kind: "ack", seq: ping.seq + offset, payload: undefined });
    node.run(150);
    expect(results).toEqual([answered]);
    expect(node.takePackets().length === 0).toBe(answered);
  },
);

test.for([
  { title: "its own ping", changes: {}, expected: [false] },
  { title: "another node's ping", changes: { sourceNode: "m2" }, expected: [] },
  { title: "a ping from a node with the same name", changes: { sourcePort: 1 }, expected: [] },
])("has the results $expected after it receives $title", ({ changes, expected }) => {
  const { node, ping, results } = startProbe();
  deliver(node, { ...ping, node: "me", ...changes });
  expect(results).toEqual(expected);
});
