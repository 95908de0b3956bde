import { expect, test } from "vitest";
import { address, makeAliveMessage, SwimHarness } from "../../../../support/cluster/swim-host.ts";

const target = "10.0.0.2:7946";
const replyTo = address("10.9.0.1:7946");

function startProbe() {
  const bench = SwimHarness.started();
  const results = [];
  bench.swim.probeReturnPath(bench.now, { target: address(target), replyTo }, (source) =>
    results.push(source),
  );
  return { bench, results, messages: bench.takePackets().flatMap((packet) => packet.messages) };
}

test("asks for an ack at the given address, without revealing the local member", () => {
  expect(startProbe().messages).toMatchObject([
    { kind: "ping", node: "", sourceNode: "", sourceIp: replyTo.ip, sourcePort: 7946 },
  ]);
});

test("reports the ack once, and learns no member from it", () => {
  const { bench, messages, results } = startProbe();
  const ack = { kind: "ack", seq: messages[0].seq, payload: undefined };
  bench.receive(target, ack, makeAliveMessage("m2"));
  bench.run(2_000);
  expect(results).toEqual([address(target)]);
  expect(bench.view().m2).toBeUndefined();
});

test("gives up after a second", () => {
  const { bench, results } = startProbe();
  bench.run(1_000);
  expect(results).toEqual([undefined]);
  expect(bench.swim.resourceCounts().pendingAcks).toBe(0);
});

test("is acked at the given address, without using up the receiver's broadcasts", () => {
  const receiver = SwimHarness.started();
  receiver.receive(target, ...startProbe().messages);
  expect(receiver.takePackets()).toMatchObject([
    { to: "10.9.0.1:7946", messages: [{ kind: "ack" }] },
  ]);
});
