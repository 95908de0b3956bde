import { expect, test, vi } from "vitest";
import { PendingAcks } from "../../../src/swim/pending-acks.ts";
import { address } from "../../support/cluster/swim-host.ts";

test("considers the last 65,536 sequence numbers recent", () => {
  const acks = new PendingAcks();
  const register = (): void => acks.unregister(acks.register({ handleAck() {} }));
  register();
  expect([0, 1, 2].map((seq) => acks.isRecent(seq))).toEqual([false, true, false]);
  for (let count = 0; count < 65_536; count += 1) register();
  expect([1, 2].map((seq) => acks.isRecent(seq))).toEqual([false, true]);
});

test("delivers only the first ack for a sequence number", () => {
  const acks = new PendingAcks();
  const handleAck = vi.fn();
  const seq = acks.register({ handleAck });
  for (const now of [1, 2]) acks.handleAck(now, seq, undefined, address("10.0.0.2:7946"));
  expect(handleAck).toHaveBeenCalledOnce();
});
